//! The load generator's command line.

fn main() -> anyhow::Result<()> {
    bench::main()
}

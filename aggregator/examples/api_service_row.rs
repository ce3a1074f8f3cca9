//! The APIService row, from which routes, discovery, OpenAPI and tables are derived.

fn main() {
    let row = aggregator::api_services();
    println!("{} {} ({})", row.api_version(), row.kind, row.plural);
    for subresource in &row.subresources {
        println!("  /{} {:?}", subresource.name, subresource.verbs);
    }
}

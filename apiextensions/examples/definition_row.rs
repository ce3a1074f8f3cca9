//! The CustomResourceDefinition row, from which routes, discovery, OpenAPI and tables are derived.

fn main() {
    let row = apiextensions::row();
    println!("{} {} ({})", row.api_version(), row.kind, row.plural);
    for subresource in &row.subresources {
        println!("  /{} {:?}", subresource.name, subresource.verbs);
    }
}

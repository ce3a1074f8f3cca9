//! Parses the implementations of `JsonSchema` in a source file of k8s-openapi.

use syn::{
    Expr, ExprLit, ExprMethodCall, ImplItemFn, Item, Lit, LitStr, Macro, Token, braced, bracketed,
    parse::{Parse, ParseStream},
    token::{Brace, Bracket},
    visit::{self, Visit},
};

/// Precedes each implementation. Parsing starts there, which skips most of a file.
const FEATURE: &str = r#"#[cfg(feature = "schemars")]"#;

/// The documentation of one type.
pub(crate) struct Definition {
    /// Its name in OpenAPI, such as `io.k8s.api.core.v1.Pod`.
    pub(crate) name: String,
    /// The descriptions by member. The type's own has an empty name.
    pub(crate) descriptions: Vec<(String, String)>,
}

/// Returns the types of a file that have a schema.
pub(crate) fn definitions(source: &str) -> syn::Result<Vec<Definition>> {
    let Some(start) = source.find(FEATURE) else { return Ok(Vec::new()) };
    let mut definitions = Vec::new();
    for item in syn::parse_file(&source[start..])?.items {
        let Item::Impl(implementation) = item else { continue };
        let mut found = Found::default();
        found.visit_item_impl(&implementation);
        if let (Some(name), Some(schema)) = (found.name, found.schema) {
            definitions.push(Definition { name, descriptions: schema.parse_body::<Json>()?.descriptions() });
        }
    }
    Ok(definitions)
}

/// What the visited code says about a schema.
#[derive(Default)]
struct Found<'ast> {
    /// The result of `schema_name`.
    name: Option<String>,
    /// The call of `json_schema!`.
    schema: Option<&'ast Macro>,
    /// The text of `insert("description".into(), "TEXT".into())`.
    description: Option<String>,
}

impl<'ast> Visit<'ast> for Found<'ast> {
    fn visit_impl_item_fn(&mut self, function: &'ast ImplItemFn) {
        if let [syn::Stmt::Expr(result, None)] = function.block.stmts.as_slice()
            && function.sig.ident == "schema_name"
        {
            self.name = string(result);
        }
        visit::visit_impl_item_fn(self, function);
    }

    fn visit_macro(&mut self, call: &'ast Macro) {
        if call.path.segments.last().is_some_and(|name| name.ident == "json_schema") {
            self.schema = Some(call);
        }
    }

    fn visit_expr_method_call(&mut self, call: &'ast ExprMethodCall) {
        let mut arguments = call.args.iter().map(string);
        if call.method == "insert" && arguments.next().flatten().is_some_and(|key| key == "description") {
            self.description = arguments.next().flatten();
        }
    }
}

/// Returns the value of `"TEXT"` or `"TEXT".into()`.
fn string(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Lit(ExprLit { lit: Lit::Str(literal), .. }) => Some(literal.value()),
        Expr::MethodCall(call) if call.method == "into" => string(&call.receiver),
        _ => None,
    }
}

/// The body of `json_schema!`: JSON in which a value can be a Rust expression.
enum Json {
    Object(Vec<(String, Json)>),
    Array,
    Expression(Box<Expr>),
}

impl Parse for Json {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let content;
        if input.peek(Brace) {
            braced!(content in input);
            Ok(Self::Object(content.parse_terminated(member, Token![,])?.into_iter().collect()))
        } else if input.peek(Bracket) {
            bracketed!(content in input);
            content.parse_terminated(Self::parse, Token![,]).map(|_| Self::Array)
        } else {
            input.parse().map(Self::Expression)
        }
    }
}

fn member(input: ParseStream<'_>) -> syn::Result<(String, Json)> {
    let name = input.parse::<LitStr>()?.value();
    input.parse::<Token![:]>()?;
    Ok((name, input.parse()?))
}

impl Json {
    /// Returns the descriptions of a schema and of its properties.
    fn descriptions(&self) -> Vec<(String, String)> {
        let properties = self.get("properties").map_or(&[][..], Self::members);
        let schemas = properties.iter().map(|(name, schema)| (name.as_str(), schema)).chain([("", self)]);
        schemas.filter_map(|(name, schema)| Some((name.to_owned(), schema.description()?))).collect()
    }

    fn description(&self) -> Option<String> {
        // A property of another type gets that type's schema, into which the code inserts a description.
        if let Self::Expression(code) = self {
            let mut found = Found::default();
            found.visit_expr(code);
            return found.description;
        }
        let Self::Expression(text) = self.get("description")? else { return None };
        string(text)
    }

    fn get(&self, name: &str) -> Option<&Self> {
        self.members().iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    fn members(&self) -> &[(String, Self)] {
        if let Self::Object(members) = self { members } else { &[] }
    }
}

//! Checks that a resource's conversions lose nothing, for its author's unit tests.

use apimachinery::{Value, codec::json, schema, value::Path};

use super::{
    codec::{Codec, Codecs, Object},
    compile::codecs,
    definition::Resource,
    difference::first_difference,
    error::DefinitionFault,
    generate::{self, Generator},
};

/// The number of objects that are generated for each version.
const GENERATED: usize = 200;

/// What [`Resource::check_round_trips`] found.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RoundTripError {
    /// A version's type cannot be served.
    #[error(transparent)]
    Definition(#[from] DefinitionFault),
    /// An object came back changed.
    #[error("{field} changes on the way through {through}:\nbefore: {before}\nafter:  {after}")]
    Changed {
        /// The version that it was converted to.
        through: String,
        /// The first field that differs.
        field: String,
        /// The object, as JSON.
        before: String,
        /// What came back.
        after: String,
    },
    /// An example does not convert, or an object does not convert back.
    #[error("the way through {through} fails: {reason}\nobject: {object}")]
    Failed {
        /// The version that it was converted to.
        through: String,
        /// The error.
        reason: String,
        /// The object, as JSON.
        object: String,
    },
    /// No generated object was valid and could be converted to this version, so it needs examples.
    #[error("no generated object is valid and converts to {0}; pass examples")]
    Untested(String),
}

impl<T: Object> Resource<T> {
    /// Checks that objects come back unchanged from each other version, for a unit test. It tries the `examples`, and
    /// objects that it generates from the schema of each version. It skips those that are invalid, or that a conversion
    /// refuses, so pass examples for strings with a pattern.
    ///
    /// # Errors
    /// The first object that changes.
    pub fn check_round_trips(mut self, examples: impl IntoIterator<Item = T>) -> Result<(), RoundTripError> {
        let codecs = codecs("example.com", &mut self)?;
        let examples = examples.into_iter().map(|value| codecs.0[0].write(value));
        let examples = examples.collect::<Result<Vec<_>, _>>().map_err(|status| RoundTripError::Failed {
            through: codecs.0[0].kind.version.to_string(),
            reason: status.message,
            object: String::new(),
        })?;
        check(&codecs, examples, &generate::metadata(self.namespaced))
    }
}

fn check<T>(codecs: &Codecs<T>, examples: Vec<Value>, metadata: &Value) -> Result<(), RoundTripError> {
    let storage = &*codecs.0[0];
    let stored = |object: &Value| storage.defaulted(object).ok().filter(|object| is_valid(storage, object));
    let own: Vec<Value> = generated(storage, metadata).filter_map(|object| stored(&object)).collect();
    for codec in &codecs.0[1..] {
        let through_other = |object: &Value| {
            let there = codec.in_own_version(object).map_err(|why| failed(object, codec, why))?;
            let back = codec.in_storage_version(&there).and_then(|back| storage.defaulted(&back));
            compare(object, &back.map_err(|why| failed(object, codec, why))?, storage, codec)
        };
        for example in &examples {
            let mut example = example.clone();
            if example.get("metadata").is_none() {
                example.set(&["metadata"], metadata.clone());
            }
            through_other(&storage.defaulted(&example).map_err(|why| failed(&example, storage, why))?)?;
        }
        let mut tested = examples.len();
        for object in own.iter().filter(|object| codec.in_own_version(object).is_ok()) {
            through_other(object)?;
            tested += 1;
        }
        for object in generated(codec, metadata) {
            let Ok(there) = codec.in_storage_version(&object) else { continue };
            let Some(defaulted) = stored(&there) else { continue };
            through_other(&defaulted)?;
            tested += 1;
            // What defaulting changes is not the conversions' doing.
            if first_difference(&there, &defaulted, &storage.info.schema).is_none() {
                let back = codec.in_own_version(&there).map_err(|why| failed(&object, storage, why))?;
                compare(&object, &back, codec, storage)?;
            }
        }
        if tested == 0 {
            return Err(RoundTripError::Untested(codec.kind.version.to_string()));
        }
    }
    Ok(())
}

/// Returns objects that fit a version's schema, as its type writes them.
fn generated<'a, T>(codec: &'a Codec<T>, metadata: &'a Value) -> impl Iterator<Item = Value> {
    (0..GENERATED).filter_map(move |seed| {
        let mut object = Generator::new(seed).value(&codec.info.source);
        object.set(&["apiVersion"], codec.kind.api_version());
        object.set(&["kind"], codec.kind.kind.clone());
        object.set(&["metadata"], metadata.clone());
        schema::read_custom(&codec.info.schema, &mut object).ok()?;
        let mut object = codec.echo(&object)?;
        object.set(&["metadata"], metadata.clone());
        fits(codec, &object).then_some(object)
    })
}

fn fits<T>(codec: &Codec<T>, object: &Value) -> bool {
    let (schema, at) = (&codec.info.schema, &Path::ROOT);
    schema::validate(schema, object, at).is_empty() && schema::validate_lists(schema, object, at).is_empty()
}

fn is_valid<T>(codec: &Codec<T>, object: &Value) -> bool {
    fits(codec, object) && codec.errors(object, None).is_ok_and(|errors| errors.is_empty())
}

fn failed<T>(object: &Value, through: &Codec<T>, why: impl ToString) -> RoundTripError {
    let (through, object) = (through.kind.version.to_string(), json::encode_text(object));
    RoundTripError::Failed { through, reason: why.to_string(), object }
}

fn compare<T>(before: &Value, after: &Value, own: &Codec<T>, through: &Codec<T>) -> Result<(), RoundTripError> {
    let Some(field) = first_difference(before, after, &own.info.schema) else { return Ok(()) };
    let [before, after] = [before, after].map(json::encode_text);
    let field = field.trim_start_matches('.').to_owned();
    Err(RoundTripError::Changed { through: through.kind.version.to_string(), field, before, after })
}

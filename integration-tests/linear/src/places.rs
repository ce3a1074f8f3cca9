//! Locates the lists and maps in a type.

use std::collections::HashSet;

use apimachinery::{
    Str,
    schema::{Schema, Shape, TypeId},
};

/// A path segment within an object.
#[derive(Clone, Debug)]
pub enum Step {
    /// A member.
    Field(Str),
    /// Any item of a list.
    Item,
    /// Any value of a map.
    Key,
}

/// The location of a list or map in a type.
#[derive(Clone, Debug)]
pub struct Place<'s> {
    /// The path to it.
    pub steps: Vec<Step>,
    /// The schema of the list or map.
    pub schema: &'s Schema,
}

/// Returns a type's lists and maps, skipping definitions already seen, since a template's contents are validated as in
/// the pod it creates.
pub fn of<'s>(schema: &'s Schema, seen: &mut HashSet<(TypeId, Str)>) -> Vec<Place<'s>> {
    let mut found = Vec::new();
    walk(schema, &mut Vec::new(), seen, &mut found);
    found
}

fn walk<'s>(schema: &'s Schema, at: &mut Vec<Step>, seen: &mut HashSet<(TypeId, Str)>, found: &mut Vec<Place<'s>>) {
    let resolved = schema.resolve();
    let (inner, step) = match &resolved.shape {
        Shape::Object(object) => {
            for field in &object.fields {
                if object.definition.is_none_or(|id| seen.insert((id, field.name.clone()))) {
                    at.push(Step::Field(field.name.clone()));
                    walk(&field.schema, at, seen, found);
                    at.pop();
                }
            }
            return;
        }
        Shape::List(items) => (items, Step::Item),
        Shape::Map(values) => (values, Step::Key),
        _ => return,
    };
    found.push(Place { steps: at.clone(), schema: resolved });
    at.push(step);
    walk(inner, at, seen, found);
    at.pop();
}

impl std::fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for step in &self.steps {
            match step {
                Step::Field(name) => write!(f, ".{name}")?,
                Step::Item => f.write_str("[]")?,
                Step::Key => f.write_str("{}")?,
            }
        }
        Ok(())
    }
}

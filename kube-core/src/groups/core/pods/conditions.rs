//! Gets and sets status conditions, one per type.

use apimachinery::{Value, array};

/// Sets a status condition, keeping its last transition time if its status is unchanged.
pub fn put(object: &mut Value, mut condition: Value) {
    let conditions = object.at_mut(&["status", "conditions"]);
    if conditions.as_array().is_none() {
        *conditions = array![];
    }
    let conditions = conditions.as_array_mut().expect("made above");
    match conditions.iter_mut().find(|c| c.get("type") == condition.get("type")) {
        Some(found) => {
            if let (true, Some(since)) =
                (found.get("status") == condition.get("status"), found.get("lastTransitionTime"))
            {
                condition.set(&["lastTransitionTime"], since.clone());
            }
            *found = condition;
        }
        None => conditions.push(condition),
    }
}

/// Returns the condition of the given type.
pub fn get<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    let conditions = object.at(&["status", "conditions"]).and_then(Value::as_array)?;
    conditions.iter().find(|c| c.str_at(&["type"]) == Some(kind))
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn a_transition_is_a_change_of_status() {
        let condition = |status: &str, at: &str| {
            object! { "type" => "T", "status" => status, "lastTransitionTime" => at }
        };
        let mut object = object! {};
        put(&mut object, condition("True", "1"));
        put(&mut object, condition("True", "2"));
        assert_eq!(get(&object, "T"), Some(&condition("True", "1")));
        put(&mut object, condition("False", "3"));
        assert_eq!(get(&object, "T"), Some(&condition("False", "3")));
        assert_eq!(get(&object, "U"), None);
    }
}

//! The cache gets the same from the encoder of a write as it would find in the stored JSON.

use apimachinery::schema::{self, builtin};
use proptest::{
    strategy::{Strategy as _, ValueTree as _},
    test_runner::TestRunner,
};
use registry::StoredForm;
use storage::cache::Decode as _;

use crate::typed::typed;

#[test]
fn the_writer_and_another_replica_cache_the_same() {
    let mut runner = TestRunner::deterministic();
    for row in kube_core::resources().iter().filter(|row| row.is_stored() && row.is_storage_version()) {
        let of = builtin::current_schema(row.gvk()).expect("a built-in kind");
        let (writer, replica, objects) = (StoredForm::new(row, &[]), StoredForm::new(row, &[]), typed(of, 2));
        for _ in 0..10 + 10 * row.selectable_fields.len() {
            let (mut object, _) = schema::decode(of, objects.new_tree(&mut runner).unwrap().current()).unwrap();
            object.at_mut(&["metadata"]).make_object();
            let stored = writer.encode_normalized(&mut object);
            let [own, other] = [&writer, &replica].map(|form| {
                let cached = form.decode("key", &stored, 7).unwrap();
                (cached.bytes, cached.version_at, cached.labels, cached.fields)
            });
            assert_eq!(own, other, "{}", row.kind);
        }
    }
}

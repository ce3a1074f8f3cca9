//! Large inputs, whose values are built only once they are known to fit.

use super::*;

fn filler() -> String {
    format!("# {}\n", "x".repeat(counted::KEPT_BYTES))
}

#[test]
fn large_input_is_counted_without_its_values() {
    let documents = "apiVersion: v1\nkind: A\nmetadata: {name: a}\nspec: {a: &a [1], b: *a}\n---\n\
        {apiVersion: v1, kind: BList, items: [{spec: 1}, 2, {spec: 3}]}\n---\n{apiVersion: v1, kind: Secret, data: {a: b}}";
    let values = |input: &Input| input.documents.iter().map(|document| document.value.clone()).collect::<Vec<_>>();
    let expected = Reader::default().read_bytes("a", documents.as_bytes()).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, filler() + documents).unwrap();

    let mut reader = Reader::default();
    let counted = reader.count(&[file.path().into()]).unwrap();
    assert!(values(&counted.0).iter().all(|value| value.get("spec").is_none()));
    let input = reader.load(counted);
    assert_eq!((values(&input), input.refused.len()), (values(&expected), 1));
    assert_eq!(reader.secrets, values(&expected)[3..]);
}

#[test]
fn long_list_is_refused_unbuilt() {
    // The last line would end a decoding with a syntax error, which is no reason to refuse the input.
    let list = |kind: &str| format!("kind: {kind}\n{}items:\n{}b: *c", filler(), "- 1\n".repeat(MAX_DOCUMENTS + 1));
    assert!(matches!(Reader::default().read_bytes("a", list("List").as_bytes()), Err(InputError::TooMany(_))));
    assert_eq!(outline::count_items("{\"items\": [{\"a\": [1, 2]}, 3], \"b\": [4], \"kind\": \"PodList\"}"), 2);
    assert_eq!(outline::count_items("kind: Menu\nitems: [a, b]"), 0);
}

#[test]
fn named_files_are_refused_by_size() {
    let files = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
    files.iter().for_each(|file| file.as_file().set_len(MAX_BYTES as u64 / 2 + 1).unwrap());
    let mut reader = Reader::default();
    assert!(matches!(reader.count(&files.each_ref().map(|file| file.path().into())), Err(InputError::TooLarge(_))));
    assert!(reader.files.is_empty());
}

//! Large inputs, whose values are built only once they are known to fit.

use super::*;

fn filler() -> String {
    format!("# {}\n", "x".repeat(counted::LONG_BYTES))
}

#[test]
fn large_input_is_counted_without_its_values() {
    let documents = "apiVersion: v1\nkind: A\nmetadata: {name: a}\nspec: {a: &a [1], b: *a}\n---\n\
        {apiVersion: v1, kind: BList, items: [{spec: 1}, 2, {spec: 3}]}\n---\n{apiVersion: v1, kind: Secret, data: {a: b}}";
    let values = |input: &Input| input.documents.iter().map(|document| document.value.clone()).collect::<Vec<_>>();
    let expected = Reader::default().read_bytes("a", documents.as_bytes()).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, documents).unwrap();

    let mut reader = Reader { memory: counted::KEPT_BYTES, ..Reader::default() };
    let counted = reader.count(&[file.path().into()]).unwrap();
    assert!(values(&counted.0).iter().all(|value| value.get("spec").is_none()));
    let input = reader.load(counted);
    assert_eq!((values(&input), input.refused.len()), (values(&expected), 1));
    assert_eq!(reader.secrets, values(&expected)[3..]);
}

#[test]
fn long_file_is_read_as_its_documents_are_alone() {
    let document = |n: usize| match n % 7 {
        0 => format!("kind: [{n}\n"),
        1 => format!("{{apiVersion: v1, kind: AList, items: [{{spec: {n}}}, {n}, {{spec: b}}]}}\n"),
        2 => format!("apiVersion: v1\nkind: A\nspec: 1\nspec: {n}\n"),
        _ => format!("apiVersion: v1\nkind: A\nspec: a{}\n", "b".repeat(n)),
    };
    let read = |memory: usize, texts: &[String]| {
        let mut reader = Reader { memory, ..Reader::default() };
        let (mut documents, mut refused) = (Vec::new(), Vec::new());
        for text in texts {
            let input = reader.read_bytes("a", text.as_bytes()).unwrap();
            documents.extend(input.documents.into_iter().map(|it| (it.origin.0, it.findings.len(), it.value)));
            refused.extend(input.refused.into_iter().map(|it| (it.origin.0, it.findings.len())));
        }
        (documents, refused)
    };
    let texts: Vec<String> = (0..1000).map(document).collect();
    let expected = read(0, &texts);
    for memory in [0, counted::KEPT_BYTES - 200_000] {
        assert!(read(memory, &[texts.join("---\n")]) == expected, "{memory}");
    }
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

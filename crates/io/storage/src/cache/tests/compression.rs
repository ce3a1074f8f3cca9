//! Compression of a large cache's objects.

use std::sync::Weak;

use super::{
    super::{
        compression::{AGE, LARGE, compress_after},
        delta::tests::noise,
        text::Base,
    },
    *,
};

const SIZE: usize = 32 << 10;
/// Enough objects for a large cache.
const MANY: usize = LARGE / SIZE + 8;

/// Serves values as they are.
struct Verbatim {
    may_compress: bool,
}

impl Decode for Verbatim {
    fn decode(&self, _: &str, value: &Bytes, _: Revision) -> Result<Decoded, DecodeError> {
        Ok(Decoded { bytes: value.clone(), ..Decoded::default() })
    }

    fn may_compress(&self) -> bool {
        self.may_compress
    }
}

async fn start(store: &Arc<Memory>, may_compress: bool) -> Arc<Cache> {
    let cache = Cache::start(store.clone(), PREFIX.into(), Arc::new(Verbatim { may_compress }), Default::default());
    while !cache.is_live() {
        tokio::task::yield_now().await;
    }
    cache
}

/// Returns a value that differs from `common` in its middle.
fn variant(common: &str, number: usize) -> String {
    let (head, tail) = common.split_at(common.len() / 2);
    format!("{head}{}{tail}", noise(1000 + number, 20))
}

async fn fill(store: &Memory, count: usize, name: impl Fn(usize) -> String) -> String {
    let common = noise(0, SIZE);
    for i in 0..count {
        put(store, &name(i), &variant(&common, i)).await;
    }
    common
}

fn in_one_namespace(i: usize) -> String {
    format!("a/{i:04}")
}

fn objects(cache: &Cache) -> Vec<Arc<Object>> {
    cache.latest().range("", None).filter_map(CacheEntry::object).cloned().collect()
}

/// Returns the number of whole objects, and the distinct bases of the others.
fn census<'a>(objects: impl IntoIterator<Item = &'a Arc<Object>>) -> (usize, Vec<Weak<Base>>) {
    let (mut whole, mut bases) = (0, Vec::<Weak<Base>>::new());
    for object in objects {
        match object.text.base().map(|(base, _)| Arc::downgrade(&base)) {
            Some(base) if bases.iter().any(|known| known.ptr_eq(&base)) => {}
            Some(base) => bases.push(base),
            None => whole += 1,
        }
    }
    (whole, bases)
}

fn counts(cache: &Cache) -> (usize, usize) {
    let (whole, bases) = census(&objects(cache));
    (whole, bases.len())
}

async fn age() {
    tokio::time::sleep(3 * AGE).await;
}

/// Compresses these values in order, as a start does.
fn loaded(values: impl IntoIterator<Item = String>) -> Vec<Arc<Object>> {
    let mut entries = Vec::new();
    for (i, value) in values.into_iter().enumerate() {
        let decoded = Decoded { bytes: value.into(), ..Decoded::default() };
        let object = Arc::new(Object::new(in_one_namespace(i).into(), 1, 1, true, decoded));
        compress_after(&entries, &object);
        entries.push(CacheEntry::Object(object));
    }
    entries.iter().filter_map(CacheEntry::object).cloned().collect()
}

#[tokio::test(start_paused = true)]
async fn aged_objects_share_base() {
    let store = Memory::new();
    let cache = start(&store, true).await;
    let common = fill(&store, MANY, in_one_namespace).await;
    tokio::time::sleep(AGE / 2).await;
    assert_eq!(counts(&cache), (MANY, 0));
    age().await;
    assert_eq!(counts(&cache), (0, 1));
    // The first object is the base, and has no predecessor.
    for i in [0, 1, 50] {
        put(&*store, &in_one_namespace(i), &variant(&common, i)).await;
    }
    assert_eq!(counts(&cache), (3, 1));
    age().await;
    assert_eq!(counts(&cache), (0, 1));
    for (i, object) in objects(&cache).iter().enumerate() {
        assert!(object.json() == variant(&common, i), "{i}");
    }
}

#[tokio::test(start_paused = true)]
async fn start_compresses_across_pages() {
    let store = Memory::new();
    fill(&store, 2 * MANY, in_one_namespace).await;
    let options = CacheOptions { page: 2, ..CacheOptions::default() };
    let cache = Cache::start(store.clone(), PREFIX.into(), Arc::new(Verbatim { may_compress: true }), options);
    while !cache.is_live() {
        tokio::task::yield_now().await;
    }
    // Those that were read before the cache was large are still whole.
    let (whole, bases) = counts(&cache);
    assert!(whole <= MANY && bases == 1, "{whole} whole objects, and {bases} bases");
}

#[tokio::test(start_paused = true)]
async fn large_reader_hurries_compression() {
    let store = Memory::new();
    let cache = start(&store, true).await;
    fill(&store, MANY, in_one_namespace).await;
    cache.compress_soon();
    tokio::time::sleep(AGE / 100).await;
    assert_eq!(counts(&cache), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn start_compresses_while_loading() {
    let store = Memory::new();
    fill(&store, MANY, in_one_namespace).await;
    assert_eq!(counts(&*start(&store, true).await), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn some_objects_stay_whole() {
    let together: fn(usize) -> String = in_one_namespace;
    let apart: fn(usize) -> String = |i| format!("{i}/a");
    let cases = [(MANY / 2, together, true), (MANY, apart, true), (MANY, together, false)];
    for (count, name, may_compress) in cases {
        let store = Memory::new();
        let written = start(&store, may_compress).await;
        fill(&store, count, name).await;
        let listed = start(&store, may_compress).await;
        age().await;
        assert_eq!([counts(&written), counts(&listed)], [(count, 0); 2]);
    }
}

#[test]
fn each_group_has_base() {
    // The groups have two thirds in common, and the last objects nothing.
    let group = |seed| noise(0, 2000) + &noise(seed, 1000);
    let grouped = (0..30).map(|i| variant(&group(1 + i / 10), i));
    let objects = loaded(grouped.chain((4..9).map(|seed| noise(seed, 3000))));
    let (whole, bases) = census(&objects);
    assert_eq!((whole, bases.len()), (5, 3));
    assert!(objects[..30].iter().all(|object| object.text.base().unwrap().1 < 50));
    drop(objects);
    assert!(bases.iter().all(|base| base.upgrade().is_none()));
}

#[test]
fn small_object_frees_large() {
    let large = noise(0, 3000);
    assert_eq!(census(&loaded([large.clone(), large[..1000].to_owned()])).0, 2);
}

#[test]
fn borrowed_bytes_replace_delta() {
    let common = noise(0, 1000);
    let objects = loaded((0..3).map(|i| variant(&common, i)));
    assert_eq!(objects[2].bytes(), &variant(&common, 2));
    assert_eq!(objects[2].json().as_ptr(), objects[2].bytes().as_ptr());
    assert_eq!(census(&objects).0, 1);
}

#[test]
fn only_similar_forms_stay() {
    let (common, form) = (noise(0, 1000), noise(1, 900));
    let objects = loaded((0..6).map(|i| variant(&common, i)));
    let offer = |i: usize, id, form: &str| {
        assert!(objects[i].accepts_form());
        objects[i].offer_form(FormId(id), form.as_bytes());
        assert!(!objects[i].accepts_form());
        objects[i].text.form(FormId(id)).inspect(|kept| assert_eq!(kept, form)).is_some()
    };
    assert!(!offer(0, 1, &form.repeat(2)), "larger than the JSON");
    assert!(offer(1, 1, &variant(&form, 1)) && offer(2, 1, &variant(&form, 2)));
    assert!(!offer(3, 1, &noise(2, 900)), "unlike the others");
    assert!(!offer(4, 2, &form) && objects[1].text.form(FormId(2)).is_none(), "another form");
    assert!(!loaded((0..2).map(|i| variant(&common, i)))[1].accepts_form(), "too few objects");
}

proptest::proptest! {
    #[test]
    fn compression_keeps_all_bytes(
        values in proptest::collection::vec(proptest::collection::vec((0..4usize, 0..200usize), 0..5), 0..20),
        skip in 0..40usize,
    ) {
        let value = |parts: &Vec<(usize, usize)>| {
            noise(9, 300) + &parts.iter().map(|(seed, len)| noise(*seed, *len)).collect::<String>()
        };
        let values: Vec<String> = values.iter().map(value).collect();
        let objects = loaded(values.clone());
        for (object, value) in objects.iter().zip(&values) {
            let form: Vec<u8> = value.bytes().rev().collect();
            object.offer_form(FormId(1), &form);
            proptest::prop_assert!(object.text.form(FormId(1)).is_none_or(|kept| kept == form));
            let mut rest = Vec::new();
            object.append_json(skip, &mut rest);
            proptest::prop_assert_eq!(&rest, &value.as_bytes()[skip..]);
            proptest::prop_assert_eq!((object.json(), object.json_len()), (Bytes::from(value.clone()), value.len()));
        }
    }
}

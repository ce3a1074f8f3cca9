//! The transcoder's allocations. The allocator counts for the whole process, so this is the only test here.

use std::alloc::System;

use apimachinery::codec::{json, protobuf};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

#[test]
fn pod_is_transcoded_without_allocating() {
    let pod = json::encode(&json::decode(include_bytes!("pod.json")).expect("JSON"));
    let count = || {
        let region = Region::new(ALLOCATOR);
        assert!(protobuf::transcode_message(&pod, <[u8]>::len).is_some());
        region.change().allocations + region.change().reallocations
    };
    // The first run builds tables and buffers, and the test harness may allocate during any.
    assert_eq!((0..20).map(|_| count()).min(), Some(0));
}

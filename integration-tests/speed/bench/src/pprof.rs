//! Reads a CPU profile in pprof's format.

use std::{collections::HashSet, io::Read as _};

use anyhow::{Result, ensure};
use flate2::read::MultiGzDecoder;
use prost::Message;

#[derive(Message)]
pub(crate) struct Profile {
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
}

#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    stack: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// An index into the profile's strings.
    #[prost(uint32, tag = "2")]
    name: u32,
}

impl Profile {
    pub(crate) fn parse(gzipped: &[u8]) -> Result<Self> {
        let mut bytes = Vec::new();
        MultiGzDecoder::new(gzipped).read_to_end(&mut bytes)?;
        Ok(Profile::decode(&*bytes)?)
    }

    /// Returns the part of the time that was spent in or below the functions whose names contain `text`.
    pub(crate) fn share(&self, text: &str) -> Result<f64> {
        let matches = |it: &&Function| self.strings.get(it.name as usize).is_some_and(|name| name.contains(text));
        let functions: HashSet<u64> = self.functions.iter().filter(matches).map(|function| function.id).collect();
        ensure!(!functions.is_empty(), "the profile has no function named like {text}");
        let is_within = |it: &&Location| it.lines.iter().any(|line| functions.contains(&line.function));
        let locations: HashSet<u64> = self.locations.iter().filter(is_within).map(|location| location.id).collect();
        let time = |sample: &Sample| sample.values.last().map_or(0.0, |time| *time as f64);
        let within = self.samples.iter().filter(|sample| sample.stack.iter().any(|id| locations.contains(id)));
        Ok(within.map(time).sum::<f64>() / self.samples.iter().map(time).sum::<f64>())
    }
}

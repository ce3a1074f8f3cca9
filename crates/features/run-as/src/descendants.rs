//! The processes that a program has started. `go run` and shells end at a signal without passing it on, and a program
//! on a terminal has no process group of its own.

use std::{collections::HashMap, process::Command};

use rustix::process::Pid;

/// Returns those of `ancestors` that still run, and all that descend from them. It finds none where `ps` is missing.
pub(crate) fn with_descendants(ancestors: &[Pid]) -> Vec<Pid> {
    if ancestors.is_empty() {
        return Vec::new();
    }
    let listing = Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "stat="]).output();
    let (mut found, mut children) = (Vec::new(), HashMap::<Pid, Vec<Pid>>::new());
    for line in String::from_utf8_lossy(&listing.map(|listing| listing.stdout).unwrap_or_default()).lines() {
        let mut numbers = line.split_whitespace().map_while(|word| Pid::from_raw(word.parse().ok()?));
        let is_zombie = line.contains('Z');
        match numbers.next().zip(numbers.next()).filter(|_| !is_zombie) {
            Some((pid, _)) if ancestors.contains(&pid) => found.push(pid),
            Some((pid, parent)) => children.entry(parent).or_default().push(pid),
            None => {}
        }
    }
    let mut visited = 0;
    while let Some(parent) = found.get(visited).copied() {
        found.extend(children.remove(&parent).unwrap_or_default());
        visited += 1;
    }
    found
}

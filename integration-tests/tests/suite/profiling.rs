//! Profiles leave nothing of the symbolizer behind.

use integration_tests::Server;

/// The symbolizer maps the executable a second time, and keeps what it parses for as long as that mapping.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn heap_profile_releases_the_symbol_table() {
    let server = Server::start();
    let process = format!("/proc/{}", server.pid().expect("it runs"));
    let executable = std::fs::read_link(format!("{process}/exe")).expect("procfs");
    let mappings = || {
        let maps = std::fs::read_to_string(format!("{process}/maps")).expect("procfs");
        maps.lines().filter(|line| line.ends_with(&*executable.to_string_lossy())).count()
    };
    let before = mappings();
    assert!(before > 0);
    assert_eq!(server.request("GET", "/debug/pprof/heap", None).status, 200);
    assert_eq!(mappings(), before);
}

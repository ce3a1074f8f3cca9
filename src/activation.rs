//! Socket activation: a listening socket from the service manager, as in sd_listen_fds(3).

use std::net::{SocketAddr, TcpListener};

use anyhow::{Context as _, Result, ensure};
use flags::Parsed;

/// Takes the socket that `LISTEN_FDS` announces, if any. This removes the variables, so it must run before any thread
/// starts.
pub(crate) fn socket() -> Result<Option<TcpListener>> {
    // The library also believes a `LISTEN_FDS` without a process, which may have been meant for an ancestor.
    if std::env::var_os("LISTEN_PID").is_none_or(|pid| pid.is_empty()) {
        return Ok(None);
    }
    let mut passed = listenfd::ListenFd::from_env();
    let count = passed.len();
    ensure!(count <= 1, "LISTEN_FDS: got {count} sockets, but the server listens on one; keep one ListenStream=");
    passed.take_tcp_listener(0).context("LISTEN_FDS")
}

/// Returns the flags with a socket's address in place of their defaults, so that certificates, kubeconfigs and
/// endpoints follow it.
pub(crate) fn with_address(flags: &Parsed, address: SocketAddr) -> Result<Parsed> {
    let (ip, port) = (address.ip().to_canonical(), address.port());
    let is_same_ip =
        flags.ip("bind-address").is_none_or(|given| given == ip || given.is_unspecified() && ip.is_unspecified());
    let is_same_port = [0, i64::from(port)].contains(&flags.int("secure-port"));
    for (flag, is_same) in [("bind-address", is_same_ip), ("secure-port", is_same_port)] {
        ensure!(
            is_same || !flags.is_given(flag),
            "--{flag} differs from the socket in LISTEN_FDS, which listens on {address}; remove the flag"
        );
    }
    let (ip, port) = (ip.to_string(), port.to_string());
    let bind_address = (!is_same_ip).then_some(("bind-address", ip.as_str()));
    let others = flags.arguments().filter(|(flag, _)| *flag != "secure-port");
    Ok(flags.with_arguments(others.chain(bind_address).chain([("secure-port", port.as_str())])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_follow_the_socket() {
        let follow = |arguments: &[&str], address: &str| {
            let flags = configuration::flags::parse(arguments.iter().map(std::ffi::OsString::from)).unwrap();
            let flags = with_address(&flags, address.parse().unwrap()).map_err(|error| error.to_string())?;
            Ok::<_, String>(format!("{} {}", flags.ip("bind-address").unwrap(), flags.int("secure-port")))
        };
        assert_eq!(follow(&[], "127.0.0.1:7001").unwrap(), "127.0.0.1 7001");
        assert_eq!(follow(&["--secure-port=0"], "[::]:7001").unwrap(), "0.0.0.0 7001");
        assert_eq!(follow(&["--bind-address=::1", "--secure-port=7001"], "[::1]:7001").unwrap(), "::1 7001");
        assert!(follow(&["--secure-port=6443"], "[::]:7001").unwrap_err().starts_with("--secure-port differs"));
        assert!(follow(&["--bind-address=127.0.0.1"], "[::]:7001").unwrap_err().starts_with("--bind-address differs"));
    }
}

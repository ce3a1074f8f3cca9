//! Choosing a port on which another process, or later code, will listen.

use std::{
    io,
    net::{Ipv4Addr, TcpListener, TcpStream},
};

/// Returns a free port of 127.0.0.1. A closed connection leaves it in `TIME_WAIT`, so for a minute Linux gives it to
/// nobody who asks for any port. A listener that names it gets it with `SO_REUSEADDR`, which std, tokio and Go set.
///
/// # Errors
/// There is no free port, or the loopback interface is down.
pub fn reserve_port() -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let _client = TcpStream::connect(address)?;
    // The side that closes first is the one that waits.
    drop(listener.accept()?);
    Ok(address.port())
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn reserved_ports_go_only_to_listeners_that_name_them() {
        let reserved: HashSet<u16> = (0..100).map(|_| reserve_port().unwrap()).collect();
        assert_eq!(reserved.len(), 100);
        for _ in 0..2000 {
            let any = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap().port();
            assert!(!reserved.contains(&any), "{any} was given out again");
        }
        for port in reserved {
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        }
    }
}

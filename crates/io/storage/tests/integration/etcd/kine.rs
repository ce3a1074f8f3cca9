//! The etcd backend against a real kine on SQLite. `KINE` names its binary.

use std::{process::Child, sync::Arc};

use parking_lot::Mutex;
use storage::{Store, conformance};

use super::connect;

/// A kine process and its data.
struct Kine {
    child: Child,
    url: String,
    _folder: tempfile::TempDir,
}

impl Kine {
    /// Starts a kine that compacts exactly as far as it is asked to.
    fn start() -> Kine {
        let (folder, port) = (crate::scratch::folder(), platform::reserve_port().unwrap());
        let child = crate::isolation::isolated(std::env::var_os("KINE").expect("KINE is set"))
            .args([&format!("--listen-address=127.0.0.1:{port}"), "--metrics-bind-address=0"])
            .args(["--compact-interval=0", "--compact-min-retain=0"])
            .env_clear()
            .current_dir(folder.path())
            .spawn()
            .unwrap();
        Kine { child, url: format!("http://127.0.0.1:{port}"), _folder: folder }
    }
}

impl Drop for Kine {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kine; `make kine KINE=BINARY` runs it"]
async fn kine_passes_the_suite() {
    let running = Mutex::new(None);
    conformance::server_requests(async || {
        let kine = Kine::start();
        let url = kine.url.clone();
        *running.lock() = Some(kine);
        let store = connect(&url).await;
        let health = store.get("/registry/health").await.unwrap().0.expect("kine writes this key");
        store.delete(&health.key, health.mod_revision).await.unwrap();
        store as Arc<dyn Store>
    })
    .await;
}

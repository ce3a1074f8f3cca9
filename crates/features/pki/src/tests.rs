use std::{ffi::OsString, fs, os::unix::fs::PermissionsExt as _, path::Path};

use generic_server::transport::Tls;
use x509::pem::Pem;

use super::{pass::DAY, *};

/// Returns the options of a server without flags.
fn options(folder: &Path) -> Options {
    Options {
        data_dir: folder.to_owned(),
        uses_etcd: false,
        serving: Serving {
            certificate: None,
            certificate_dir: None,
            sni: Vec::new(),
            only_tls13: false,
            cipher_suites: Vec::new(),
            curves: Vec::new(),
            http2: true,
            names: Vec::new(),
            service_addresses: vec![ip("10.0.0.1")],
            bind_address: ip("0.0.0.0"),
            advertise_address: None,
        },
        client_ca: None,
        client_signer: None,
        request_header: RequestHeader::default(),
        proxy_client: None,
        kubelet_client: None,
        root_ca: None,
        service_account_signing_key: None,
        service_account_keys: Vec::new(),
        has_external_signer: false,
        etcd_client: None,
        other_bundles: Vec::new(),
    }
}

fn serving(folder: &Path, change: impl FnOnce(&mut Serving)) -> Options {
    let mut options = options(folder);
    change(&mut options.serving);
    options
}

fn write_kubeconfig(options: &Options, pki: &Pki) -> Result<Option<PathBuf>, PkiError> {
    Renewal::new(options.clone(), pki.clone(), SocketAddr::new(options.serving.bind_address, 6443)).write_kubeconfig()
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

/// Returns every file under the directory, with its content.
fn files(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            all.extend(files(&path));
        } else {
            let content = fs::read(&path).expect("a file");
            all.push((path, content));
        }
    }
    all.sort();
    all
}

fn alternative_names(path: &Path) -> Vec<String> {
    let (chain, _) = Pem::parse(&fs::read(path).expect("a file")).chain().expect("PEM");
    let (_, certificate) = x509_parser::parse_x509_certificate(&chain[0]).expect("a certificate");
    let names = certificate.subject_alternative_name().expect("parses").expect("has names");
    names.value.general_names.iter().map(ToString::to_string).collect()
}

#[test]
fn everything_is_made_once_for_the_owner_alone_and_reused() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let options = options(&data);
    let pki = Pki::ensure(&options).expect("is made");
    Pki::make_service_account_key(&options).expect("is made");
    let kubeconfig = write_kubeconfig(&options, &pki).expect("is written").expect("there is one");
    assert!(kubeconfig.is_absolute());
    Tls::load(pki.tls.clone()).expect("can be served with");
    let first = files(&data);
    assert_eq!(first.len(), 15, "{:?}", first.iter().map(|(path, _)| path).collect::<Vec<_>>());
    for (path, _) in &first {
        let mode = fs::metadata(path).expect("is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{}", path.display());
    }
    for path in [data.clone(), data.join("pki")] {
        assert_eq!(fs::metadata(&path).expect("is there").permissions().mode() & 0o777, 0o700, "{}", path.display());
    }

    let pki = Pki::ensure(&options).expect("is found");
    Pki::make_service_account_key(&options).expect("is found");
    write_kubeconfig(&options, &pki).expect("is written");
    assert!(files(&data) == first, "a second start changes nothing");
}

#[test]
fn the_serving_certificate_has_the_names_that_clients_use() {
    let folder = tempfile::tempdir().expect("a folder");
    let pki = Pki::ensure(&serving(folder.path(), |it| it.advertise_address = Some(ip("192.0.2.7")))).expect("is made");
    let names = alternative_names(&pki.tls.default.certificate).join("\n");
    for name in [
        "localhost",
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
        "kubernetes.default.svc.cluster.local",
    ] {
        assert!(names.contains(&format!("DNSName({name})")), "{name}: {names}");
    }
    assert!(platform::host::dns_name().is_none_or(|host| names.contains(&format!("DNSName({host})"))), "{names}");
    assert_eq!(names.matches("IPAddress(").count(), 4, "loopback twice, the service, the advertised one: {names}");
}

#[test]
fn a_certificate_that_no_longer_fits_is_made_anew_by_the_same_authority() {
    let folder = tempfile::tempdir().expect("a folder");
    let before = Pki::ensure(&options(folder.path())).expect("is made");
    let authority = fs::read(&before.client_ca).expect("a file");
    let certificate = fs::read(&before.tls.default.certificate).expect("a file");
    let other_network = serving(folder.path(), |it| it.service_addresses = vec![ip("10.96.0.1")]);
    let after = Pki::ensure(&other_network).expect("is renewed");
    assert_eq!(fs::read(&after.client_ca).expect("a file"), authority);
    assert_ne!(fs::read(&after.tls.default.certificate).expect("a file"), certificate);

    // A key that does not match its certificate, as after a crash between two writes.
    fs::copy(&after.proxy_client.key, &after.tls.default.key).expect("copies");
    let mended = Pki::ensure(&other_network).expect("is mended");
    Tls::load(mended.tls).expect("can be served with");

    // A new CA reissues everything.
    fs::remove_file(folder.path().join("pki/ca.crt")).expect("removes");
    fs::remove_file(folder.path().join("pki/ca.key")).expect("removes");
    let admin = fs::read(folder.path().join("pki/admin.crt")).expect("a file");
    Pki::ensure(&other_network).expect("is made");
    assert_ne!(fs::read(folder.path().join("pki/admin.crt")).expect("a file"), admin);
}

#[test]
fn flags_replace_the_pieces_that_they_name() {
    let given = tempfile::tempdir().expect("a folder");
    let given = Pki::ensure(&options(given.path())).map(|pki| (given, pki)).expect("is made");
    let (certificate, key) = (&given.1.tls.default.certificate, &given.1.tls.default.key);
    let folder = tempfile::tempdir().expect("a folder");
    let pki = Pki::ensure(&Options {
        client_ca: Some(given.1.client_ca.clone()),
        service_account_keys: vec![key.clone()],
        ..serving(folder.path(), |it| it.certificate = Some(given.1.tls.default.clone()))
    })
    .expect("is made");
    assert_eq!(&pki.tls.default.certificate, certificate);
    assert_eq!(pki.client_ca, given.1.client_ca);
    assert_eq!(pki.service_account_keys, std::slice::from_ref(key));
    assert_eq!(pki.service_account_signing_key, None);
    assert_eq!(write_kubeconfig(&options(folder.path()), &pki).expect("is no error"), None);
    let names = |name: &str| folder.path().join("pki").join(name).exists();
    assert!(!names("apiserver.crt") && !names("admin.crt") && !names("sa.key"));
    assert!(names("front-proxy-client.crt"));
}

#[test]
fn a_certificate_that_somebody_put_into_the_cert_dir_is_used_and_one_of_our_own_is_kept_there() {
    let theirs = tempfile::tempdir().expect("a folder");
    let made = Pki::ensure(&options(theirs.path())).expect("is made");
    let dir = tempfile::tempdir().expect("a folder");
    // Any certificate other than our serving certificates stands in for an externally provided one.
    fs::copy(&made.proxy_client.certificate, dir.path().join("apiserver.crt")).expect("copies");
    fs::copy(&made.proxy_client.key, dir.path().join("apiserver.key")).expect("copies");
    let before = files(dir.path());
    let folder = tempfile::tempdir().expect("a folder");
    let with_dir = serving(folder.path(), |it| it.certificate_dir = Some(dir.path().to_owned()));
    let pki = Pki::ensure(&with_dir).expect("is found");
    assert_eq!(pki.tls.default.certificate, dir.path().join("apiserver.crt"));
    assert!(files(dir.path()) == before);
    Tls::load(pki.tls).expect("can be served with");

    fs::remove_file(dir.path().join("apiserver.crt")).expect("removes");
    for _ in 0..2 {
        let pki = Pki::ensure(&with_dir).expect("is made");
        assert_eq!(pki.tls.default.certificate, dir.path().join("apiserver.crt"));
        assert!(pki.server_ca.ends_with("ca.crt"));
    }
}

#[test]
fn a_folder_that_cannot_be_used_is_named() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("file");
    fs::write(&file, "").expect("writes");
    let error = Pki::ensure(&options(&file)).expect_err("is refused").to_string();
    assert!(error.starts_with(&format!("{}: ", file.join("pki").display())), "{error}");

    Pki::ensure(&options(folder.path())).expect("is made");
    fs::write(folder.path().join("pki/ca.crt"), "rubbish").expect("writes");
    let error = Pki::ensure(&options(folder.path())).expect_err("is refused").to_string();
    assert!(error.contains("pki/ca.crt: "), "an authority is never replaced silently: {error}");
}

/// Returns the options for etcd with the serving certificate of `given`, whose key also verifies tokens.
fn on_etcd(data: &Path, given: &Pki) -> Options {
    let options = serving(data, |it| it.certificate = Some(given.tls.default.clone()));
    Options { uses_etcd: true, service_account_keys: vec![given.tls.default.key.clone()], ..options }
}

#[test]
fn only_needed_files_are_generated() {
    let folder = tempfile::tempdir().expect("a folder");
    let given = Pki::ensure(&options(&folder.path().join("given"))).expect("is made");
    let data = folder.path().join("data");
    let some = Options {
        client_ca: Some(given.client_ca.clone()),
        kubelet_client: Some(given.kubelet_client.clone()),
        ..on_etcd(&data, &given)
    };
    let mut all = Options { proxy_client: Some(given.proxy_client.clone()), ..some.clone() };
    all.request_header.client_ca = Some(given.front_proxy_ca.clone());
    Pki::ensure(&all).expect("is given");
    assert!(!data.exists());
    Pki::ensure(&some).expect("is made");
    let names: Vec<_> = files(&data).into_iter().filter_map(|(path, _)| path.file_name().map(OsString::from)).collect();
    assert_eq!(names, ["front-proxy-ca.crt", "front-proxy-ca.key", "front-proxy-client.crt", "front-proxy-client.key"]);
}

#[test]
fn read_only_directory_omits_optional_files() {
    use std::io::ErrorKind::{ReadOnlyFilesystem, StorageFull};
    let folder = tempfile::tempdir().expect("a folder");
    let (used, unused) = (folder.path().join("used"), folder.path().join("unused"));
    let given = Pki::ensure(&options(&used)).expect("is made");
    let after =
        |options: Options, kind| Pki::without_generated(&options, PkiError::io(&unused, &std::io::Error::from(kind)));
    let pki = after(on_etcd(&unused, &given), ReadOnlyFilesystem).expect("suffices");
    assert!([&pki.client_ca, &pki.front_proxy_ca, &pki.proxy_client.certificate].iter().all(|path| is_unset(path)));
    assert!(after(on_etcd(&unused, &given), StorageFull).is_err());
    assert!(after(on_etcd(&used, &given), ReadOnlyFilesystem).is_err(), "its generated CA is in use");
    assert!(after(options(&unused), ReadOnlyFilesystem).is_err(), "nothing is given");
}

fn now() -> i64 {
    Pass::now(Phase::Start).now
}

/// Starts as a server would under a clock that shows `now`, and returns the certificates that clients then hold.
fn start_at(options: &Options, now: i64) -> Held {
    let pki = Pki::ensure_in(options, Pass { phase: Phase::Start, now }).expect("starts");
    Tls::load(pki.tls).expect("can be served with");
    Held::of(options)
}

/// A copy of the certificates in a data directory.
struct Held {
    roots: x509::Roots,
    admin: x509::Certificate,
    serving: x509::Certificate,
}

impl Held {
    fn of(options: &Options) -> Self {
        let read = |name| fs::read(folder(options).join(name)).expect("a file");
        let leaf = |name| Pem::parse(&read(name)).chain().expect("PEM").1;
        let roots = x509::Roots::from_pem(&read("ca.crt")).expect("a CA");
        Held { roots, admin: leaf("admin.crt"), serving: leaf("apiserver.crt") }
    }

    fn trusts(&self, server: &Held, host: &str, now: i64) -> bool {
        self.roots.verify(&server.serving, &[], x509::Purpose::Server(host), now).is_ok()
    }

    /// Returns whether a kubeconfig made from this copy works with a server.
    fn works_with(&self, server: &Held, now: i64) -> bool {
        self.trusts(server, "127.0.0.1", now)
            && server.roots.verify(&self.admin, &[], x509::Purpose::Client, now).is_ok()
    }
}

fn ca_keys(options: &Options) -> [Vec<u8>; 2] {
    ["ca.key", "front-proxy-ca.key"].map(|name| fs::read(folder(options).join(name)).expect("a key"))
}

#[test]
fn wrong_clock_does_no_lasting_harm() {
    let now = now();
    for wrong in [now + 7200, now + 400 * DAY, now + 3700 * DAY, now - 400 * DAY, 0] {
        for is_first_start in [false, true] {
            let dir = tempfile::tempdir().expect("a directory");
            let options = options(dir.path());
            let before = start_at(&options, if is_first_start { wrong } else { now });
            let keys = ca_keys(&options);
            let during = start_at(&options, wrong);
            assert!(during.works_with(&during, wrong), "{wrong}");
            let after = start_at(&options, now);
            assert_eq!(ca_keys(&options), keys);
            assert!(after.works_with(&after, now), "{wrong}");
            assert!(after.admin.not_after() <= now + 366 * DAY, "{wrong}");
            assert!(wrong < now || during.works_with(&after, now), "{wrong}");
            assert!(is_first_start || before.works_with(&after, now), "{wrong}");
        }
    }
}

#[test]
fn renewed_ca_keeps_old_kubeconfigs() {
    let dir = tempfile::tempdir().expect("a directory");
    let (options, now) = (options(dir.path()), now());
    start_at(&options, now);
    let (old, keys) = (start_at(&options, now + 3250 * DAY), ca_keys(&options));
    let renewed = start_at(&options, now + 3260 * DAY);
    assert!(old.works_with(&renewed, now + 3600 * DAY));
    let later = start_at(&options, now + 3640 * DAY);
    assert!(
        !old.trusts(&later, "localhost", now + 3700 * DAY) && renewed.trusts(&later, "localhost", now + 3700 * DAY)
    );
    assert_eq!(ca_keys(&options), keys);
}

#[test]
fn future_ca_is_made_valid() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = options(dir.path());
    let (key, mut params) = (rcgen::KeyPair::generate().expect("a key"), rcgen::CertificateParams::default());
    let name = rcgen::DnValue::PrintableString("other".try_into().expect("printable"));
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(0));
    params.not_before = rcgen::date_time_ymd(3000, 1, 1);
    let pki = Folder::open(&folder(&options)).expect("opens");
    pki.write("ca.key", &key.serialize_pem()).expect("writes");
    pki.write("ca.crt", &params.self_signed(&key).expect("a CA").pem()).expect("writes");
    let held = start_at(&options, now());
    assert!(held.works_with(&held, now()));
    assert_eq!(ca_keys(&options)[0], key.serialize_pem().as_bytes());
}

#[test]
fn half_a_ca_is_not_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = options(dir.path());
    let (before, keys) = (start_at(&options, now()), ca_keys(&options));
    fs::remove_file(dir.path().join("pki/ca.crt")).expect("removes");
    assert!(before.works_with(&start_at(&options, now()), now()));
    assert_eq!(ca_keys(&options), keys);

    fs::remove_file(dir.path().join("pki/ca.key")).expect("removes");
    let all = files(dir.path());
    assert!(before.works_with(&start_at(&options, now() + 350 * DAY), now()));
    let error =
        Pki::ensure_in(&options, Pass { phase: Phase::Start, now: now() + 400 * DAY }).expect_err("cannot renew");
    assert!(error.to_string().contains("ca.crt is missing; restore it"), "{error}");
    let ca = |all: Vec<(PathBuf, Vec<u8>)>| all.into_iter().filter(|(path, _)| path.file_stem() == Some("ca".as_ref()));
    assert!(ca(files(dir.path())).eq(ca(all)));
}

#[test]
fn running_server_renews_kubeconfig() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = options(dir.path());
    let mut renewal =
        Renewal::new(options.clone(), Pki::ensure(&options).expect("is made"), ([127, 0, 0, 1], 1).into());
    let path = renewal.write_kubeconfig().expect("is written").expect("there is one");
    let in_days = |days| Pass { phase: Phase::Running, now: now() + days * DAY };
    fs::write(&path, "edited").expect("writes");
    renewal.check(in_days(300)).expect("checks");
    assert_eq!(fs::read(&path).expect("a file"), b"edited");
    renewal.check(in_days(340)).expect("renews");
    let held = Held::of(&options);
    assert!(held.works_with(&held, now() + 700 * DAY));
    let admin = fs::read(dir.path().join("pki/admin.crt")).expect("a file");
    let admin = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, admin);
    assert!(fs::read_to_string(&path).expect("a file").contains(&admin));

    fs::remove_dir_all(folder(&options)).expect("removes");
    assert!(renewal.check(in_days(340)).is_err() && !folder(&options).exists(), "no new CA appears");
}

#[test]
fn sans_follow_the_options() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = |names: &[&str]| {
        let options = serving(dir.path(), |it| {
            it.names = names.iter().map(ToString::to_string).collect();
            it.service_addresses = vec![ip("10.9.0.1"), ip("fd00::1")];
        });
        start_at(&options, now())
    };
    let covers = |held: &Held, host: &str| held.trusts(held, host, now());
    let held = start(&["a.example", "*.b.example", "2001:db8::5"]);
    let published =
        platform::host::public_address(options(dir.path()).serving.bind_address).map(|address| address.to_string());
    for host in
        ["a.example", "x.b.example", "2001:db8::5", "10.9.0.1", "fd00::1"].into_iter().chain(published.as_deref())
    {
        assert!(covers(&held, host), "{host}");
    }
    let held = start(&["192.0.2.9"]);
    assert!(covers(&held, "192.0.2.9") && !covers(&held, "a.example"));
}

#[test]
fn replicas_share_a_new_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let hosts = ["192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"];
    let replica = |host| Options { uses_etcd: true, ..serving(dir.path(), |it| it.advertise_address = Some(ip(host))) };
    let seen = std::thread::scope(|scope| {
        let started = hosts.map(replica).map(|options| scope.spawn(move || start_at(&options, now())));
        started.map(|thread| thread.join().expect("starts"))
    });
    let last = Held::of(&replica(hosts[0]));
    for (held, host) in seen.iter().zip(hosts) {
        assert!(held.works_with(&last, now()) && held.trusts(&last, host, now()), "{host}");
    }
}

#[test]
fn inspection_writes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = options(&dir.path().join("data"));
    let (pki, errors) = Pki::inspect(&options);
    assert!(
        errors.is_empty() && is_unset(&pki.client_ca) && is_unset(&pki.tls.default.key) && !options.data_dir.exists()
    );
    let made = Pki::ensure(&options).expect("is made");
    assert_eq!(Pki::inspect(&options).0.tls.default, made.tls.default);
    fs::write(&made.client_ca, "rubbish").expect("writes");
    assert_eq!(Pki::inspect(&options).1.len(), 1);
}

#[test]
fn flipped_ca_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    Pki::ensure(&options(dir.path())).expect("is made");
    let ca = &ROOT_KEYS[0];
    let [key, pem] = [ca.private, ca.public].map(|name| fs::read(dir.path().join(name)).expect("a file"));
    let fingerprint = ca.private_fingerprint(&key, None);
    assert!(fingerprint.is_some() && fingerprint == ca.public_fingerprint(&pem));
    let der = Pem::parse(&pem).chain().expect("PEM").0[0].to_vec();
    let is_missed = |at: &usize| {
        let mut flipped = der.clone();
        flipped[*at] ^= 8;
        ca.public_fingerprint(x509::pem::encode_certificate(&flipped).as_bytes()) == fingerprint
    };
    assert_eq!((0..der.len()).filter(is_missed).collect::<Vec<_>>(), [0_usize; 0]);
}

#[test]
fn unused_signature_bits_are_damage() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let sign = || rcgen::CertificateParams::default().self_signed(&key).expect("a certificate").der().to_vec();
    let mut der = std::iter::repeat_with(sign).find(|der| der[der.len() - 1] % 2 == 0).expect("half of them do");
    assert!(!crate::authority::is_altered(&der));
    let signature = x509_parser::parse_x509_certificate(&der).expect("valid").1.signature_value.data.len();
    let unused_bits = der.len() - signature - 1;
    der[unused_bits] = 1;
    assert!(crate::authority::is_altered(&der));
}

#[test]
fn failed_renewal_keeps_the_pair() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = options(dir.path());
    start_at(&options, now());
    let before = files(dir.path());
    // The key can be written, and its certificate cannot.
    fs::create_dir(dir.path().join("pki/apiserver.crt.new")).expect("is made");
    assert!(start_at(&options, now() + 350 * DAY).serving.not_after() < now() + 366 * DAY);
    let serving = |(path, _): &(PathBuf, Vec<u8>)| path.to_string_lossy().contains("/apiserver.");
    assert!(files(dir.path()).into_iter().filter(serving).eq(before.into_iter().filter(serving)));
}

//! Issues client certificates to users, with a CA that the server trusts. Nothing is written.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use generic_server::transport::CertificateFiles;
use rcgen::{KeyPair, PublicKeyData as _, SigningKey as _};
use x509::{
    Certificate, CertificateRequest, Issuer, Purpose, Roots, Terms,
    pem::{Pem, encode_certificate},
};
use x509_parser::asn1_rs::{Any, Tag, ToDer as _};

use super::{
    Credentials, Options, folder,
    issued::BACKDATE,
    pass::{Pass, Phase},
    store::read,
};

const CLIENT_AUTH: &[u64] = &[1, 3, 6, 1, 5, 5, 7, 3, 2];
const DIGITAL_SIGNATURE: u16 = 1;

/// The identity and lifetime of a client certificate.
pub struct User {
    /// The user name, which becomes the common name.
    pub name: String,
    /// The groups, which become organizations.
    pub groups: Vec<String>,
    /// How long the certificate is valid.
    pub lifetime: Duration,
}

impl User {
    /// Issues a certificate with a new key, and returns it with its expiry in Unix seconds. That is earlier than asked
    /// for if the CA expires first.
    pub fn issue(&self, options: &Options) -> Result<(Credentials, i64)> {
        let dir = folder(options);
        let own = CertificateFiles { certificate: dir.join("ca.crt"), key: dir.join("ca.key") };
        let Some(client_ca) = &options.client_ca else {
            // A server that trusts its own CA for clients has issued the administrator's certificate.
            let exists = dir.join("admin.crt").try_exists();
            ensure!(
                exists.map_err(|error| anyhow!(
                    "{}: {}",
                    dir.display(),
                    generic_server::config_files::plain_io_error(&error)
                ))?,
                "{} has no client CA; pass the server's --data-dir (it must have started once), or its \
                 --client-ca-file with --cluster-signing-cert-file and --cluster-signing-key-file",
                dir.display()
            );
            return self.issue_by(&own, &Roots::from_pem(&read(&own.certificate)?)?);
        };
        let roots = Roots::from_pem(&read(client_ca)?)?;
        match (&options.client_signer, self.issue_by(&own, &roots)) {
            (Some(given), by_own) => self.issue_by(given, &roots).or_else(|error| by_own.map_err(|_| error)),
            (None, Ok(issued)) => Ok(issued),
            (None, Err(_)) => bail!(
                "no key for a CA in --client-ca-file; pass one with --cluster-signing-cert-file and \
                 --cluster-signing-key-file"
            ),
        }
    }

    /// Issues a certificate, and verifies it as the server will.
    fn issue_by(&self, ca: &CertificateFiles, roots: &Roots) -> Result<(Credentials, i64)> {
        let path = ca.certificate.display();
        let (chain, _) = Pem::parse(&read(&ca.certificate)?).chain().with_context(|| path.to_string())?;
        let ca_key = read(&ca.key).context("cannot read the CA's key")?;
        let issuer = Issuer::from_pem(encode_certificate(&chain[0]).as_bytes(), &ca_key);
        let issuer = issuer.with_context(|| format!("cannot sign with {path} and {}", ca.key.display()))?;
        let now = Pass::now(Phase::DryRun).now;
        ensure!(issuer.not_after() > now, "{path} has expired; check the clock, or renew the CA");
        let not_after = now.saturating_add_unsigned(self.lifetime.as_secs()).min(issuer.not_after());
        let terms =
            Terms { not_before: now - BACKDATE, not_after, key_usage: DIGITAL_SIGNATURE, extended: vec![CLIENT_AUTH] };
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let der = issuer.issue(&self.request(&key)?, &terms)?;
        let (leaf, mut certificate) = (Certificate::parse(&der)?, encode_certificate(&der));
        let until = roots.verify(&leaf, &[], Purpose::Client, now).or_else(|_| {
            // The signer may be an intermediate CA, which the client must present.
            certificate.extend(chain.iter().map(|der| encode_certificate(der)));
            let intermediates: Vec<_> = chain.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
            roots.verify(&leaf, &intermediates, Purpose::Client, now)
        });
        let until = until.with_context(|| format!("the server would not accept a certificate from {path}"))?;
        Ok((Credentials { certificate: certificate.into_bytes(), key: key.serialize_pem().into_bytes() }, until))
    }

    /// Builds a signing request (RFC 2986). rcgen's own cannot name more than one organization.
    fn request(&self, key: &KeyPair) -> Result<CertificateRequest> {
        const COMMON_NAME: u8 = 3;
        const ORGANIZATION: u8 = 10;
        const ECDSA_WITH_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
        const NO_ATTRIBUTES: [u8; 2] = [0xa0, 0];
        let der = |tag, parts: &[&[u8]]| Any::from_tag_and_data(tag, &parts.concat()).to_der_vec();
        let mut subject = Vec::new();
        for (kind, text) in self.groups.iter().map(|group| (ORGANIZATION, group)).chain([(COMMON_NAME, &self.name)]) {
            let (kind, text) = (der(Tag::Oid, &[&[0x55, 4, kind]])?, der(Tag::Utf8String, &[text.as_bytes()])?);
            subject.extend(der(Tag::Set, &[&der(Tag::Sequence, &[&kind, &text])?])?);
        }
        let (version, subject) = (der(Tag::Integer, &[&[0]])?, der(Tag::Sequence, &[&subject])?);
        let info = der(Tag::Sequence, &[&version, &subject, &key.subject_public_key_info(), &NO_ATTRIBUTES])?;
        let algorithm = der(Tag::Sequence, &[&der(Tag::Oid, &[ECDSA_WITH_SHA256])?])?;
        let signature = der(Tag::BitString, &[&[0], &key.sign(&info)?])?;
        Ok(CertificateRequest::parse(&der(Tag::Sequence, &[&info, &algorithm, &signature])?)?)
    }
}

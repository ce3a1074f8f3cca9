//! Encryption with age: to public keys on the server, and with a private key in a restore.

use std::{
    fs::File,
    io::{self, BufRead, Read, Write},
    path::Path,
};

use age::{Decryptor, EncryptError, Encryptor, pq, x25519};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use apimachinery::codec::text;

/// The bytes that are read of an identity file.
const MAX_IDENTITY_FILE: u64 = 1 << 20;
const ADVICE: &str = "pass what `age-keygen -y FILE` prints";

type PublicKey = Box<dyn age::Recipient + Send + Sync>;
type PrivateKey = Box<dyn age::Identity + Send + Sync>;

/// At least one public key. Either all are post-quantum keys, or none is.
pub(crate) struct Recipients(Vec<PublicKey>);

impl Recipients {
    /// Reads the recipients of `--backup-url`.
    pub(crate) fn parse(keys: &[String]) -> Result<Self> {
        ensure!(
            !keys.is_empty(),
            "--backup-url needs --backup-recipient, because a backup holds private keys; {ADVICE}"
        );
        Self::of_flag("backup-recipient", keys)
    }

    /// Errors quote no key, since it may be a private one.
    pub(crate) fn of_flag(flag: &str, keys: &[String]) -> Result<Self> {
        ensure!(!keys.is_empty(), "--{flag} must not be empty");
        let parse = |(place, key): (u32, &String)| {
            public_key(key).with_context(|| {
                format!("--{flag}: value {place} is not an X25519 or post-quantum public key; {ADVICE}")
            })
        };
        let recipients = Recipients((1..).zip(keys).map(parse).collect::<Result<_>>()?);
        if let Err(EncryptError::IncompatibleRecipients { .. }) = recipients.encryptor() {
            bail!("--{flag}: an X25519 key would undo the protection of a post-quantum key; pass keys of one kind");
        }
        Ok(recipients)
    }

    fn encryptor(&self) -> Result<Encryptor, EncryptError> {
        Encryptor::with_recipients(self.0.iter().map(|key| &**key as &dyn age::Recipient))
    }

    pub(crate) fn encrypt_to(&self, plain: &mut dyn Read, out: &mut dyn Write) -> Result<()> {
        let mut writer = self.encryptor()?.wrap_output(out)?;
        io::copy(plain, &mut writer)?;
        Ok(writer.finish()?.flush()?)
    }

    pub(crate) fn encrypt(&self, mut plain: &[u8]) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        self.encrypt_to(&mut plain, &mut out).map(|()| out)
    }
}

/// At least one private key.
pub(crate) struct Identities(Vec<PrivateKey>);

impl Identities {
    /// Reads files as `age-keygen` writes them.
    pub(crate) fn read(files: &[String]) -> Result<Self> {
        let mut keys = Vec::new();
        for file in files {
            read_file(file.as_ref(), &mut keys).with_context(|| format!("--identity: {file}"))?;
        }
        ensure!(!keys.is_empty(), "pass --identity=FILE, with the private key of a --backup-recipient");
        Ok(Identities(keys))
    }

    pub(crate) fn decrypt(&self, encrypted: &mut dyn BufRead, out: &mut dyn Write) -> Result<()> {
        let keys = self.0.iter().map(|key| &**key as &dyn age::Identity);
        let mut reader = Decryptor::new_buffered(encrypted)?.decrypt(keys).map_err(|error| match error {
            age::DecryptError::NoMatchingKeys => anyhow!("--identity has the key of none of its recipients"),
            error => error.into(),
        })?;
        io::copy(&mut reader, out)?;
        Ok(out.flush()?)
    }
}

fn read_file(path: &Path, keys: &mut Vec<PrivateKey>) -> Result<()> {
    let mut content = Vec::new();
    File::open(path)?.take(MAX_IDENTITY_FILE).read_to_end(&mut content)?;
    for (number, line) in (1..).zip(text::decode(&content).0.lines().map(str::trim)) {
        if !line.is_empty() && !line.starts_with('#') {
            let invalid =
                || format!("line {number} is not a key of the form AGE-SECRET-KEY-1... or AGE-SECRET-KEY-PQ-1...");
            keys.push(private_key(line).with_context(invalid)?);
        }
    }
    Ok(())
}

#[expect(deprecated, reason = "`age-keygen` writes X25519 keys unless it is given -pq")]
fn public_key(text: &str) -> Option<PublicKey> {
    if let Ok(key) = text.parse::<pq::Recipient>() {
        return Some(Box::new(key));
    }
    Some(Box::new(text.parse::<x25519::Recipient>().ok()?))
}

fn private_key(text: &str) -> Option<PrivateKey> {
    if let Ok(key) = text.parse::<pq::Identity>() {
        return Some(Box::new(key));
    }
    Some(Box::new(text.parse::<x25519::Identity>().ok()?))
}

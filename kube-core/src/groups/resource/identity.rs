//! The identity of a device.

use apimachinery::{Value, meta::go_text};

/// The identity of a device or device share in a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct DeviceId<'a> {
    pub(super) driver: &'a str,
    pool: &'a str,
    device: &'a str,
    share: &'a str,
}

impl<'a> DeviceId<'a> {
    /// Returns the device that an allocation result or device status refers to.
    pub(super) fn of(named: &'a Value) -> Self {
        let text = |member: &str| named.get(member).and_then(Value::as_str).unwrap_or_default();
        DeviceId { driver: text("driver"), pool: text("pool"), device: text("device"), share: text("shareID") }
    }

    /// Formats the ID for error messages.
    pub(super) fn shown(&self) -> String {
        let [driver, pool, device, share] = [self.driver, self.pool, self.device, self.share].map(go_text::quote);
        format!("{{\"Driver\":{driver},\"Pool\":{pool},\"Device\":{device},\"ShareID\":{share}}}")
    }

    /// Returns the devices allocated to a claim.
    pub(super) fn allocated(claim: &'a Value) -> impl Iterator<Item = Self> + use<'a> {
        let results = claim.at(&["status", "allocation", "devices", "results"]).and_then(Value::as_array);
        results.unwrap_or_default().iter().map(DeviceId::of)
    }
}

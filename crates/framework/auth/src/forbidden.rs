//! Forbidden responses.

use apimachinery::{
    meta::{
        go_text::{escape_html, quote},
        gvk::GroupResource,
        status::{Details, Quotes, Status},
    },
    request::RequestInfo,
};

use crate::{Attributes, Authorizer, Decision, User};

/// Asks an authorizer for a decision that is final.
///
/// # Errors
/// 503 if it [cannot decide yet](crate::undecided).
pub async fn decide(authorizer: &dyn Authorizer, info: &RequestInfo, user: &User) -> Result<Decision, Status> {
    let decision = authorizer.authorize(&Attributes { user, info }).await;
    decision.retry_status().map_or(Ok(decision), Err)
}

/// Authorizes an additional action that a request turns out to require.
///
/// # Errors
/// 403 if the action is not allowed.
pub async fn authorize_info(authorizer: &dyn Authorizer, info: &RequestInfo, user: &User) -> Result<(), Status> {
    let decision = decide(authorizer, info, user).await?;
    match &decision.error {
        _ if decision.is_allowed() => Ok(()),
        Some(error) => Err(Status::internal_error(error)),
        None => Err(refusal_of(info, user, &decision.reason)),
    }
}

/// Builds the 403 response. Client input is HTML-escaped, as upstream does.
pub fn refusal_of(info: &RequestInfo, user: &User, reason: &str) -> Status {
    let because = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    let user = quote(&user.name);
    if !info.is_resource {
        let what = escape_html(&format!("User {user} cannot {} path {}", info.method, quote(&info.path)));
        return Status::new(403, "Forbidden", format!("forbidden: {what}{because}"))
            .with_details(Details::default())
            .quoting(Quotes::Verdict);
    }
    let resource = GroupResource::new(info.group.clone(), info.resource.clone());
    let what = if info.subresource.is_empty() {
        info.resource.to_string()
    } else {
        format!("{}/{}", info.resource, info.subresource)
    };
    let place = if info.namespace.is_empty() {
        " at the cluster scope".to_owned()
    } else {
        format!(" in the namespace {}", quote(&info.namespace))
    };
    let (verb, what, group) = (info.verb_name(), quote(&what), quote(&info.group));
    let why = escape_html(&format!("User {user} cannot {verb} resource {what} in API group {group}{place}"));
    Status::forbidden(&resource, &info.name, why + &because).quoting(Quotes::Verdict)
}

#[cfg(test)]
mod tests {
    use apimachinery::{meta::GvrRef, request::resource_info};

    use super::*;

    #[test]
    fn a_refusal_shows_what_was_sent_harmlessly() {
        let user = User { name: "<b>&\u{7f}\u{fc}".into(), ..User::default() };
        let info = RequestInfo { namespace: "a'b".into(), ..resource_info("get", GvrRef::new("x>y", "v1", "pods")) };
        let status = refusal_of(&info, &user, "a<b");
        let expect = "pods.x>y is forbidden: User \"&lt;b&gt;&amp;\\x7f\u{fc}\" cannot get resource \"pods\" in API group \
                      \"x&gt;y\" in the namespace \"a'b\": a<b";
        assert_eq!(status.message, expect);
    }
}

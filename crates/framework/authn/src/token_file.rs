//! `--token-auth-file`: bearer tokens from a CSV file.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use apimachinery::{
    Str,
    codec::csv::{self, MisplacedQuote},
    go_text::is_print,
};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use auth::User;

use super::{TokenAuthenticator, TokenBasis, TokenError, TokenOwner, bearer_token::audiences_of};

/// An error loading a token file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenFileError {
    /// The file is not valid CSV.
    #[error("token file '{file}': line {line}: {error}")]
    Csv {
        /// The file's name.
        file: String,
        /// The 1-based line.
        line: usize,
        /// What is wrong there.
        error: MisplacedQuote,
    },
    /// A line has too few columns.
    #[error(
        "token file '{file}' must have at least 3 columns (token, user name, user uid), found {found} on line {line}"
    )]
    TooFewColumns {
        /// The file's name.
        file: String,
        /// The number of columns found.
        found: usize,
        /// The 1-based line.
        line: usize,
    },
}

/// Static bearer tokens. The file's columns are token, user name, uid, and optionally a quoted list of groups.
///
/// Differs: upstream takes the first word of a comment or of a header row for a token. It also lets a quoted column
/// span lines, so that a missing quote gives one user the next one's groups.
#[derive(Debug, Default)]
pub struct StaticTokens {
    tokens: ArcSwap<HashMap<Str, Arc<Line>>>,
    audiences: Arc<[Str]>,
}

/// A line of the file, without its token. It is kept across reloads for as long as it is unchanged.
#[derive(Debug)]
struct Line {
    user: Arc<User>,
    is_removed: AtomicBool,
}

#[async_trait]
impl TokenBasis for Line {
    async fn is_gone(&self) -> bool {
        self.is_removed.load(Relaxed)
    }
}

impl StaticTokens {
    /// Parses the contents of the named file. The tokens are valid for all of the server's `audiences`.
    ///
    /// # Errors
    /// Reports the problem and its line.
    pub fn parse(file: &str, text: &str, audiences: Arc<[Str]>) -> Result<Self, TokenFileError> {
        let tokens = StaticTokens { tokens: ArcSwap::default(), audiences };
        tokens.replace(file, text)?;
        Ok(tokens)
    }

    /// Replaces the tokens with those in new file contents.
    ///
    /// # Errors
    /// See [`Self::parse`]. The old tokens stay in use.
    pub fn replace(&self, file: &str, text: &str) -> Result<(), TokenFileError> {
        let before = self.tokens.load_full();
        let line = |(token, user): (Str, Arc<User>)| {
            let unchanged = before.get(&token).filter(|line| line.user == user).cloned();
            (token, unchanged.unwrap_or_else(|| Arc::new(Line { user, is_removed: AtomicBool::new(false) })))
        };
        let lines: Arc<HashMap<_, _>> = Arc::new(read(file, text)?.into_iter().map(line).collect());
        for (token, old) in self.tokens.swap(lines.clone()).iter() {
            if !lines.get(token).is_some_and(|new| Arc::ptr_eq(new, old)) {
                old.is_removed.store(true, Relaxed);
            }
        }
        Ok(())
    }

    fn line(&self, token: &str) -> Option<Arc<Line>> {
        self.tokens.load().get(token).cloned()
    }
}

fn read(file: &str, text: &str) -> Result<HashMap<Str, Arc<User>>, TokenFileError> {
    let mut tokens = HashMap::new();
    let is_skipped = |line: &str| line.trim_start().chars().next().is_none_or(|first| first == '#');
    let lines: Vec<_> = text.lines().map(|line| if is_skipped(line) { "" } else { line }).collect();
    for (line, fields) in (1..).zip(csv::records(&lines)) {
        let fields = fields.map_err(|error| TokenFileError::Csv { file: file.to_owned(), line, error })?;
        // A spreadsheet may have quoted a comment.
        if fields.first().is_none_or(|first| first.starts_with('#')) {
            continue;
        }
        let warn = |cause: &str| tracing::warn!("{file}: line {line}: {cause}");
        if is_header(&fields) {
            warn("this is taken for a header row, and skipped; start it with # if it is one");
            continue;
        }
        mistakes(&fields).for_each(warn);
        let [token, name, uid, ..] = fields.as_slice() else {
            return Err(TokenFileError::TooFewColumns { file: file.to_owned(), found: fields.len(), line });
        };
        if token.is_empty() || token.contains(char::REPLACEMENT_CHARACTER) {
            warn("the token is empty or not UTF-8, and the line is ignored");
            continue;
        }
        let user = User {
            name: name.as_str().into(),
            uid: uid.as_str().into(),
            groups: fields.get(3).map_or_else(Vec::new, |groups| groups.split(',').map(Str::from).collect()),
            extra: Vec::new(),
        };
        if tokens.insert(Str::from(token.as_str()), Arc::new(user.authenticated())).is_some() {
            warn("duplicate token: the earlier line with it is ignored");
        }
    }
    Ok(tokens)
}

/// Returns whether a record only names the columns. A token such as `admin-token` for `admin-user` is no header.
fn is_header(fields: &[String]) -> bool {
    const TOKEN: [&str; 7] = ["token", "tokens", "bearertoken", "accesstoken", "apitoken", "authtoken", "statictoken"];
    const OTHER: [&str; 14] = [
        "user", "users", "username", "name", "login", "email", "uid", "uids", "uuid", "id", "userid", "useruid",
        "group", "groups",
    ];
    let is_one_of = |field: &String, words: &[&str]| {
        words.contains(&&*field.to_lowercase().replace(|c: char| !c.is_alphanumeric(), ""))
    };
    let [token, name, uid, ..] = fields else { return false };
    is_one_of(token, &TOKEN) && (is_one_of(name, &OTHER) || is_one_of(uid, &OTHER)) && !uid.contains(char::is_numeric)
}

/// Returns the ways in which a record probably differs from what was meant. It keeps the meaning that upstream gives
/// it, so that servers of both kinds agree on who a token is. No field is quoted, since any may be the token.
fn mistakes(fields: &[String]) -> impl Iterator<Item = &'static str> {
    let column = |index: usize| fields.get(index).map_or("", String::as_str);
    let values = || fields.iter().take(4).flat_map(|field| field.split(','));
    let is_record = fields.len() >= 3;
    [
        (
            column(0).eq_ignore_ascii_case("token"),
            "this is not recognized as a header row, so it lets in anyone who sends its first word",
        ),
        (!is_record && column(0).contains([';', '\t', '|']), "columns must be separated by commas"),
        (is_record && column(1).is_empty() && !column(0).is_empty(), "the user name is empty"),
        (values().any(|value| value != value.trim()), "spaces around a token, name or group are part of it"),
        (is_record && column(0).trim().contains(' '), "a token with a space in it cannot be sent"),
        (
            fields.iter().skip(4).any(|field| !field.is_empty()),
            "columns after the fourth are ignored: quote several groups as \"a,b\"",
        ),
        (column(3).contains([';', '|']), "groups must be separated by commas, within quotes"),
        (
            values().any(|value| value.contains(" #")),
            "a comment must have a line of its own: # and what follows is part of a column",
        ),
        (values().any(|value| value.starts_with(['\'', '‘', '“'])), "only plain double quotes enclose a column"),
        (is_record && values().any(|value| !value.chars().all(is_print)), "a column has an invisible character"),
    ]
    .into_iter()
    .filter_map(|(applies, cause)| applies.then_some(cause))
}

#[async_trait]
impl TokenAuthenticator for StaticTokens {
    async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Result<Option<TokenOwner>, TokenError> {
        let Some(line) = self.line(token) else { return Ok(None) };
        let owner = |audiences| {
            let owner = TokenOwner::new(line.user.clone(), audiences);
            TokenOwner { basis: Some(line), ..owner }
        };
        Ok(audiences_of(&self.audiences, audiences).map(owner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl StaticTokens {
        fn owner(&self, token: &str) -> Option<Arc<User>> {
            Some(self.line(token)?.user.clone())
        }
    }

    fn parse(text: &str) -> Result<StaticTokens, String> {
        StaticTokens::parse("t.csv", text, Arc::default()).map_err(|why| why.to_string())
    }

    #[test]
    fn tokens_carry_users_and_groups() {
        let text =
            "admintoken,admin,1,\"system:masters\"\nalicetoken,alice,1001,\"dev,qa\"\n,nobody,1\nbobtoken,bob,2\n";
        let tokens = parse(text).expect("valid");
        let alice = tokens.owner("alicetoken").expect("known");
        assert_eq!((alice.name.as_str(), alice.uid.as_str()), ("alice", "1001"));
        assert_eq!(alice.groups, ["dev", "qa", "system:authenticated"]);
        assert_eq!(tokens.owner("bobtoken").expect("known").groups, ["system:authenticated"]);
        assert!(tokens.owner("nosuch").is_none() && tokens.owner("").is_none());
    }

    #[test]
    fn what_is_wrong_is_told_with_file_and_line() {
        let check = |text: &str, expect: &str| assert_eq!(parse(text).err().as_deref(), Some(expect), "{text:?}");
        let columns = "token file 't.csv' must have at least 3 columns (token, user name, user uid), found";
        check("a,b", &format!("{columns} 2 on line 1"));
        check("a,b,c\n\nno record\n", &format!("{columns} 1 on line 3"));
        let quote = format!("token file 't.csv': line 3: {MisplacedQuote}");
        for lines in ["t,ann,1,\"dev", "t,ann,1,\"dev\nu,bob,2,qa\"\n", "t,ann,1, \"dev,qa\"", "t,ann,1,\"dev\" # a"] {
            check(&format!("# a, \"b\r\n\r\n{lines}"), &quote);
        }
    }

    #[test]
    fn comments_blanks_and_headers_are_no_tokens() {
        let count = |line: &str| parse(&format!("{line}\r\nt,ann,1\r\n")).expect(line).tokens.load().len();
        for line in [
            "   ",
            "\t \u{a0}",
            "#b,bob,2",
            "  # bob said \"bye",
            "\"#b\",\"bob\",\"2\"",
            "token,user,uid,groups",
            "Bearer Token, User Name, UID",
            "<token>,<user_name>,<id>",
            "Token,User,Unique ID (optional)",
            "token,account,uid",
        ] {
            assert_eq!(count(line), 1, "{line}");
        }
        for line in [
            "b#,bob,2",
            "admin-token,admin-user,admin-uid",
            "token,admin,admin",
            "token,user,1000",
            "token1,user1,uid1",
        ] {
            assert_eq!(count(line), 2, "{line}");
        }
    }

    #[test]
    fn likely_mistakes_are_reported() {
        let causes = |text: &str| mistakes(&csv::records(&[text]).next().expect(text).expect(text)).collect::<Vec<_>>();
        for (text, expect) in [
            ("t,ann,1,dev # note", "a line of its own"),
            ("t;ann;1", "separated by commas"),
            ("t,,1", "name is empty"),
            ("t,ann,1,\"dev, qa\"", "spaces around"),
            ("t,ann,1,dev,qa", "after the fourth"),
            ("t,ann,1,'dev'", "double quotes"),
            ("t\u{200b},ann,1", "invisible"),
        ] {
            assert!(matches!(causes(text)[..], [cause] if cause.contains(expect)), "{text}: {:?}", causes(text));
        }
        for text in ["t,Ann Müller,1,\"dev,qa\"", "t,ann,,,", "token1,user1,uid1"] {
            assert!(causes(text).is_empty(), "{text}");
        }
    }

    #[test]
    fn tokens_are_replaced_by_a_file_that_can_be_read() {
        let tokens = parse("a,ann,1\n").expect("valid");
        assert!(tokens.replace("t.csv", "b,bob\n").is_err());
        assert!(tokens.owner("a").is_some());
        tokens.replace("t.csv", "b,bob,2\n").expect("valid");
        assert!(tokens.owner("a").is_none() && tokens.owner("b").is_some());
    }
}

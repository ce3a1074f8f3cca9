"""Values at and beyond the edges of each type."""

from typing import Any

from .steps import RAW

INT32 = [0, 1, -1, 2, 10, 99, 100, 101, 255, 256, 600, 1000, 1001, 3601, 10001, 65535, 65536, 100001, 10**6, 10**9 + 1]
INT32 += [2**31 - 1, -(2**31)]
INT64 = [
    *INT32[:8],
    2**31 - 1,
    2**31,
    2**32,
    2**32 + 1,
    2**53 + 1,
    10**10,
    10**12,
    2**62,
    2**63 - 1,
    -(2**63),
    -(10**12),
]
NUMBERS = [2**31, 2**63, -(2**63) - 1, 1.5, *(RAW + text for text in ("1.0", "1e2", "-0", "1e400", "1e-400", "1e19"))]
NAMES = [
    "",
    " ",
    "a",
    "A",
    "a b",
    " a",
    "a ",
    "a\n",
    "a\tb",
    "-a",
    "a-",
    "a.b",
    "a..b",
    "a_b",
    "1",
    "0a",
    "*",
    "a*",
    "%",
]
NAMES += [".", "..", "a/b", "a/b/c", "/", "a/", "a:b", "a=b", "a,b", "*.example.com", "example.com.", "Example.com/A"]
NAMES += [
    "kubernetes.io/a",
    "k8s.io/a",
    "example.com/a",
    "system:a",
    "system-a",
    "default",
    "None",
    "true",
    "null",
    "no",
]
NAMES += ["a" * length for length in (15, 16, 53, 63, 64, 129, 253, 254, 257, 317, 513, 1025, 4097)]
NAMES += ["example.com/" + "a" * 64, ".".join(["a" * 63] * 4), "é" * 63, "é", "日本", "😀", "a\0b", "\x7f", "\u2028"]
NAMES += ["<&>", '"', "\\", "'", "$(A)", "%s", "{}", "\u00a0", "İ"]
ADDRESSES = ["0.0.0.0", "127.0.0.1", "169.254.1.1", "224.0.0.1", "255.255.255.255", "192.0.2.7", "192.0.2.07", "1.2.3"]
ADDRESSES += ["::", "::1", "2001:db8::1", "2001:DB8:0::1", "::ffff:192.0.2.7", "fe80::1", "fe80::1%eth0", "ff02::1"]
ADDRESSES += ["192.0.2.0/24", "192.0.2.7/24", "192.0.2.0/33", "192.0.02.0/24", "0.0.0.0/0", "2001:db8::/64", "::/0"]
ADDRESSES += ["2001:db8::1/64", "::ffff:192.0.2.0/120", " 192.0.2.0/24", "192.0.2.7:80", "[::1]:80", "10.96.0.9"]
PATHS = ["/", "/a", "a", "/a/", "//a", "/a//b", "../a", "/a/../b", "a/..", "..a", "/a/./b", "/a%2fb", "c:\\a", "/a/*"]
URLS = ["https://a.invalid", "http://a.invalid", "https://u:p@a.invalid", "https://a.invalid/?q", "https://a.invalid#f"]
URLS += ["https://", "https://a.invalid:x", "://", "https://a b.invalid/%zz"]
QUANTITIES: list[Any] = [
    "0",
    "-1",
    "1",
    "1m",
    "0.1m",
    "1n",
    "0.5n",
    "1.5",
    "1500m",
    "1Ki",
    "1.5Gi",
    "1024Mi",
    "1e3",
    "1E",
]
QUANTITIES += [
    "1e-3",
    "8Ei",
    "9Ei",
    "1e19",
    "1e100",
    "9223372036854775808",
    "+1",
    "01",
    ".5",
    "1.",
    "1K",
    "1 ",
    " 1",
    "",
]
QUANTITIES += ["Mi", "1mi", "-0", "0.000", "1000000", "100000001n", 1, 0, -1, 1.5, 2**63, RAW + "1e3"]
TIMES = [
    "0001-01-01T00:00:00Z",
    "0000-01-01T00:00:00Z",
    "1970-01-01T00:00:00Z",
    "1969-12-31T23:59:59Z",
    "",
    "2020-01-01",
]
TIMES += ["9999-12-31T23:59:59Z", "9999-12-31T23:59:59-23:00", "0000-01-01T00:00:00+01:00", "10000-01-01T00:00:00Z"]
TIMES += ["2020-01-01T00:00:00+05:30", "2020-01-01T00:00:00.999999999Z", "2020-02-30T00:00:00Z", "2020-01-01t00:00:00z"]
TIMES += ["2016-12-31T23:59:60Z", "2020-01-01T24:00:00Z", "2020-01-01T00:00:00", "2262-04-12T00:00:00Z"]
DURATIONS = ["1s", "0", "-1h", "1h30m", "1d", "1.5h", "9999999h", "1µs"]
PERCENTAGES = [
    "0%",
    "1%",
    "100%",
    "101%",
    "-1%",
    "1.5%",
    "%",
    "01%",
    "+1%",
    "1",
    "http",
    "a--b",
    "99999999999999999999%",
]
BYTES: list[Any] = [
    "",
    "YQ==",
    "YQ",
    "YQ=",
    "Y Q==",
    "YQ==\n",
    "YR==",
    "/w==",
    "_w==",
    "AA==",
    "e30=",
    "!",
    [97],
    [256],
]
# One of each type, for a place that expects another.
ANYTHING: list[Any] = [
    "a",
    "",
    "1",
    0,
    1,
    -1,
    1.5,
    True,
    False,
    [],
    {},
    ["a"],
    [1],
    [{}],
    [[]],
    {"a": "b"},
    {"a": None},
]

BY_SORT: dict[str, list[Any]] = {
    "string": NAMES * 2 + ADDRESSES + PATHS + URLS + DURATIONS + PERCENTAGES[:4],
    "boolean": [True, False],
    "int32": INT32 * 3 + NUMBERS,
    "int64": INT64 * 3 + NUMBERS,
    "double": [*INT64, *NUMBERS, 0.1, -0.5, 1e21, 1e-7, 1e308],
    "byte": BYTES,
    "Quantity": QUANTITIES,
    "Time": TIMES,
    "MicroTime": TIMES + [text.replace(":00Z", ":00.000001Z").replace(":59Z", ":59.999999Z") for text in TIMES],
    "IntOrString": [*INT32, *PERCENTAGES * 2, *NUMBERS[:5], *NAMES[:16]],
}
# Strings of these forms are tried more often in fields whose names contain the word.
BY_WORD = {"ip": ADDRESSES, "cidr": ADDRESSES, "address": ADDRESSES, "range": ADDRESSES, "server": ADDRESSES}
BY_WORD |= {"except": ADDRESSES, "path": PATHS, "dir": PATHS, "url": URLS + PATHS}

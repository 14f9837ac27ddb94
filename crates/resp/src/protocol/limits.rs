//! Size limits for one client request.

/// Size limits for one request. All are inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Longest argument in bytes (Redis: `proto-max-bulk-len`). Default 512 MiB.
    pub max_bulk_len: usize,
    /// Maximum number of arguments per command. Default 2,147,483,647, as in Redis. Each costs 16 bytes
    /// during parsing.
    pub max_args: usize,
    /// Maximum length in bytes of an inline request or a length line. Values below 4 count as 4. Default 64
    /// KiB.
    pub max_inline_len: usize,
    /// Longest request in bytes, framing included (Redis: `client-query-buffer-limit`). Default 1 GiB. This bounds the
    /// read buffer of one connection.
    pub max_request_len: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_bulk_len: 512 << 20,
            max_args: i32::MAX.unsigned_abs() as usize,
            max_inline_len: 64 << 10,
            max_request_len: 1 << 30,
        }
    }
}

/// Maximum number of arguments from an unauthenticated client, as in Redis. Enough for any `AUTH` or `HELLO`.
const UNAUTHENTICATED_ARGS: usize = 10;
/// Maximum argument length for an unauthenticated client, as in Redis. Enough for any `AUTH` or `HELLO`.
const UNAUTHENTICATED_BULK_LEN: usize = 16 * 1024;

impl Limits {
    /// The argument count and argument length limits that currently apply.
    pub(super) fn accepted(&self, authenticated: bool) -> (usize, usize) {
        if authenticated {
            (self.max_args, self.max_bulk_len)
        } else {
            (self.max_args.min(UNAUTHENTICATED_ARGS), self.max_bulk_len.min(UNAUTHENTICATED_BULK_LEN))
        }
    }
}

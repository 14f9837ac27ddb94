//! Application functions that Erlang nodes call by name with `rpc:call(Node, Module, Function, Arguments)`.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use mnemon_term::Term;

type Call = Pin<Box<dyn Future<Output = Result<Term, Term>> + Send>>;
type Body = Arc<dyn Fn(Vec<Term>) -> Call + Send + Sync>;

/// Functions by module and name. The module `mnemon` is built in and provides the table requests.
///
/// ```
/// use mnemon_erlang::Functions;
/// use mnemon_term::Term;
///
/// // rpc:call(Node, shop, total, [2, 3])
/// let functions = Functions::default().add("shop", "total", async |arguments: Vec<Term>| match *arguments {
///     [Term::Int(price), Term::Int(count)] => Ok(Term::Int(price * count)),
///     _ => Err(Term::atom("badarg")),
/// });
/// ```
#[derive(Clone, Default)]
pub struct Functions(HashMap<(String, String), Body>);

impl Functions {
    /// Adds a function. If it returns an error, the error is raised in the caller as `{Reason, Stack}`.
    #[must_use]
    pub fn add<F, A>(mut self, module: impl Into<String>, name: impl Into<String>, body: F) -> Self
    where
        F: Fn(Vec<Term>) -> A + Send + Sync + 'static,
        A: Future<Output = Result<Term, Term>> + Send + 'static,
    {
        let body: Body = Arc::new(move |arguments| Box::pin(body(arguments)));
        self.0.insert((module.into(), name.into()), body);
        self
    }

    pub(crate) fn find(&self, module: &str, name: &str) -> Option<&Body> {
        // Lookups are infrequent, so allocating the key is acceptable.
        self.0.get(&(module.to_owned(), name.to_owned()))
    }
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

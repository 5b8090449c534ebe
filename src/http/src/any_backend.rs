//! A [`Backend`] whose type is hidden: [`AnyBackend`].
//!
//! Handlers that were generic over the backend would be compiled in each crate that builds a
//! router, and again after each change there. This way they are compiled once, in this crate, at
//! the price of one allocation for each request to the node.

use std::sync::Arc;

use cronclave_base::time::Wall;
use cronclave_core::node::request::{Reply, Request};
use cronclave_handle::client::Backend;
use futures_util::future::BoxFuture;

/// Access to the node through any [`Backend`].
#[derive(Clone)]
pub(crate) struct AnyBackend(Arc<dyn Boxed>);

/// [`Backend`] in a form that can be a trait object.
trait Boxed: Send + Sync {
    fn boxed_request(&self, request: Request) -> BoxFuture<'_, Reply>;
    fn wall(&self) -> Wall;
}

impl<B: Backend> Boxed for B {
    fn boxed_request(&self, request: Request) -> BoxFuture<'_, Reply> {
        Box::pin(self.request(request))
    }

    fn wall(&self) -> Wall {
        self.now()
    }
}

impl AnyBackend {
    pub(crate) fn new(backend: impl Backend) -> Self {
        Self(Arc::new(backend))
    }
}

impl Backend for AnyBackend {
    fn request(&self, request: Request) -> impl Future<Output = Reply> + Send {
        self.0.boxed_request(request)
    }

    fn now(&self) -> Wall {
        self.0.wall()
    }
}

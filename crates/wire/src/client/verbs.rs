//! One function for each request method, so that callers need no HTTP types.

use super::{Client, Lines, encode};
use api::Result;
use http::Method;
use serde::{Serialize, de::DeserializeOwned};

impl Client {
    /// Like [`Self::send`], with `POST`.
    pub async fn post<B: Serialize + Sync, T: DeserializeOwned>(&self, path: &str, body: &B) -> Result<T> {
        self.send(Method::POST, path, body).await
    }

    /// Like [`Self::send`], with `PUT`.
    pub async fn put<B: Serialize + Sync, T: DeserializeOwned>(&self, path: &str, body: &B) -> Result<T> {
        self.send(Method::PUT, path, body).await
    }

    /// Like [`Self::send`], with `DELETE`.
    pub async fn delete<B: Serialize + Sync, T: DeserializeOwned>(&self, path: &str, body: &B) -> Result<T> {
        self.send(Method::DELETE, path, body).await
    }

    /// Like [`Self::lines`], with `GET`.
    pub async fn get_lines<T: DeserializeOwned>(&self, path: &str) -> Result<Lines<T>> {
        self.lines(Method::GET, path, None, &[]).await
    }

    /// Like [`Self::lines`], with `POST` and a JSON body.
    pub async fn post_lines<B: Serialize + Sync, T: DeserializeOwned>(&self, path: &str, body: &B) -> Result<Lines<T>> {
        self.lines(Method::POST, path, Some(encode(body)?), &[]).await
    }
}

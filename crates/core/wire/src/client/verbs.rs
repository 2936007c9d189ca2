//! One function for each request method, so that callers need no HTTP types.

use super::{Client, Download, Lines, encode};
use axum::body::Body;
use http::Method;
use model::Result;
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::AsyncRead;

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

    /// Like [`Self::get_lines`], with additional headers.
    pub async fn get_lines_with<T: DeserializeOwned>(&self, path: &str, headers: &[(&str, String)]) -> Result<Lines<T>> {
        self.lines(Method::GET, path, None, headers).await
    }

    /// Like [`Self::lines`], with `POST` and a JSON body.
    pub async fn post_lines<B: Serialize + Sync, T: DeserializeOwned>(&self, path: &str, body: &B) -> Result<Lines<T>> {
        self.lines(Method::POST, path, Some(encode(body)?), &[]).await
    }

    /// Like [`Self::upload`], with `POST`.
    pub async fn post_upload<T: DeserializeOwned>(
        &self,
        path: &str,
        body: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Lines<T>> {
        self.upload(Method::POST, path, body).await
    }

    /// Sends an empty `POST` that starts an operation, and returns the id of that operation with the stream of bytes that follows.
    pub async fn post_download(&self, path: &str) -> Result<(Option<String>, Download)> {
        let call = self.call(Method::POST, path);
        let answer = self.stream(&call, self.request(&call, Body::empty())?).await?;
        let id = answer.headers().get(model::stream::OPERATION_HEADER).and_then(|id| id.to_str().ok()).map(str::to_owned);
        Ok((id, Download::new(answer.into_body())))
    }
}

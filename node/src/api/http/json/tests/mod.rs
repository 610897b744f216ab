//! Compares the OpenAPI document with the types of the bodies.

mod generated_pages;

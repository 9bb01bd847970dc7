//! Libraries and job queues that find their server through Sentinel, while servers fail.

mod deployment;
mod libraries;
mod queues;

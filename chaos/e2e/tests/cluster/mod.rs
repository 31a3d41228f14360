//! Tests of whole clusters. They share one program, because each program takes long to link.

mod agreement;
mod audit;
mod backup;
mod bad_disk;
mod bad_input;
mod bad_shares;
mod bad_start;
mod bad_token;
mod cut_off;
mod destruction;
mod every_call;
mod handover;
mod havoc;
mod imports;
mod key_in_hsm;
mod kubernetes;
mod leader_loss;
mod long_log;
mod main_job;
mod members;
mod planted;
mod rewrap;
mod secrets;
mod shutdown;
mod siege;
mod signatures;

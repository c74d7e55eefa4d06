// The audit's copy in the record store, which outlasts the daemons whose files have the entries.
#pragma once

#include <peerd/common/audit_log.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// Adds this daemon's new entries. If it throws, the next call tries them again.
covey::task<void> replicate_audit(audit_log& log, record_store& records);
/// Returns the entries of all daemons as lines of an audit file, the oldest first.
covey::task<std::string> read_replicated_audit(record_store& records);

}  // namespace peerd

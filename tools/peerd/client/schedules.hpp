// The requests for schedules.
#pragma once

#include <peerd/apps/schedules.hpp>
#include <peerd/client/job_draft.hpp>

namespace peerd::client {

struct schedule_request {
    submit_options job;
    std::vector<std::string> argv;
    std::string name;
    schedule_rule rule;
};
struct stored_schedule {
    std::int64_t next = 0;  ///< its firing, in seconds since 1970
    bool has_replaced = false;
};
stored_schedule store_schedule(observer& looking, const schedule_request& request);
/// Throws what `store_schedule` would, and changes nothing.
sent_items check(observer& looking, const schedule_request& request);

std::vector<schedule_summary> all_schedules(observer& looking);
/// Submits its job now, and returns the id.
std::string fire_schedule(observer& looking, const std::string& name, bool is_forced);
void delete_schedule(observer& looking, const std::string& name);
void set_schedule_paused(observer& looking, const std::string& name, bool pauses);

}  // namespace peerd::client

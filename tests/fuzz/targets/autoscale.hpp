// What peerd parses for autoscaling: a provider's list, the autoscaler's record, and a job's extras. Each input is tried as all.
#pragma once

#include <peerd/autoscale/autoscale_names.hpp>
#include <peerd/autoscale/autoscale_record.hpp>
#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_growth.hpp>

#include <fuzz/targets/support.hpp>

namespace covey_fuzz {

inline void check_node_list(const std::string& text) {
    for (const std::string& name : peerd::names_in(text)) {
        const std::optional<std::string> type = peerd::type_of_node("lab", name);
        if (!type) continue;
        require(name.starts_with("lab-" + *type + "-"), "another machine is taken for a node");
        require(peerd::is_name_part(name, name.size()), "a node's name is not safe in a path or a command");
    }
    const std::string node = peerd::make_node_name("lab", "small", static_cast<std::uint32_t>(text.size()));
    require(peerd::names_in(text + "\n" + node).back() == node, "earlier output hides a node");
}

inline void check_job_extras(const std::string& text) {
    peerd::job_record job;
    peerd::job_extras extras{{text, text}};
    for (const char* const key : {"usage", "max_peers", "node_types", "share.1", "ranks", "secrets", "peak_peers"}) extras[key] = text;
    job.spec.settings = peerd::decode_settings(extras);
    const peerd::job_extras once = peerd::encode_settings(job.spec.settings);
    require(peerd::encode_settings(peerd::decode_settings(once)) == once, "the settings change when they are written again");
    const std::uint32_t max_peers = peerd::max_peers_of(job.spec);
    require(max_peers >= 1 && max_peers <= 1024, "a job may grow beyond its bounds");
    peerd::job_share share;
    share.first = 1;
    peerd::needs_of_share(job.spec, share);
    peerd::set_usage_rate(job, {}, 1'700'000'000'000);
    const std::optional<peerd::job_usage> ended = peerd::usage_of(job, 1'700'000'000'000);
    require(ended == peerd::usage_of(job, 1'800'000'000'000), "an ended job is still charged");
    require(peerd::parse_price(text) >= 0, "a price is negative");
}

inline void autoscale(bytes_view bytes) {
    const std::string text(as_text(bytes));
    check_node_list(text);
    check_job_extras(text);
    std::string once;
    try {
        once = peerd::encode_autoscale(peerd::decode_autoscale(text));
    } catch (const std::runtime_error&) {
        return;
    }
    require(peerd::encode_autoscale(peerd::decode_autoscale(once)) == once, "the record changes when it is written again");
}

}  // namespace covey_fuzz

#include <peerd/daemon/membership_log.hpp>

#include <peerd/common/text.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <optional>
#include <set>

namespace peerd {

namespace {

std::string line_of(const covey::member& m) { return m.name() + " (" + covey::to_string(m.id()) + ") at " + covey::to_string(m.address()); }

/// What a change means for a person; nullptr: nothing of note.
const char* words_for(covey::membership_event::what kind) {
    using what = covey::membership_event::what;
    switch (kind) {
        case what::joined: return "joined";
        case what::rejoined: return "is back";
        case what::suspected: return "does not answer";
        case what::alive_again: return "answers again";
        case what::dead: return "is gone (declared dead)";
        case what::left: return "is gone";
        case what::unreachable: return "is reachable by TCP only";
        case what::flaky: return "is flaky: it fails and recovers repeatedly";
        case what::steady: return "is steady again";
        case what::partition_suspected: return "suspects a network partition";
        case what::healed: return "sees the partition healed";
        case what::updated: return "updated its metadata";
        case what::missed: break;
    }
    return nullptr;
}

/// As the source has it: "joined".
const char* name_of(covey::membership_event::what kind) {
    using what = covey::membership_event::what;
    switch (kind) {
        case what::joined: return "joined";
        case what::rejoined: return "rejoined";
        case what::suspected: return "suspected";
        case what::alive_again: return "alive_again";
        case what::dead: return "dead";
        case what::left: return "left";
        case what::unreachable: return "unreachable";
        case what::flaky: return "flaky";
        case what::steady: return "steady";
        case what::partition_suspected: return "partition_suspected";
        case what::healed: return "healed";
        case what::updated: return "updated";
        case what::missed: return "missed";
    }
    return "unknown";
}

nlohmann::json json_of(const covey::member& m, const char* event, std::size_t members) {
    return {{"event", event},
            {"id", covey::to_string(m.id())},
            {"name", m.name()},
            {"address", covey::to_string(m.address())},
            {"members", members}};
}

}  // namespace

covey::task<void> tell_changes(covey::peer& self, bool json) {
    using what = covey::membership_event::what;
    const std::shared_ptr<const covey::mesh::view> begin = self.mesh_view();
    std::set<covey::peer_id> here;
    const auto start_over = [&here](const covey::mesh::view& v) {
        here.clear();
        for (const covey::member& m : v.members) here.insert(m.id());
    };
    start_over(*begin);
    covey::stream<covey::membership_change> changes = self.changes(begin->number);
    while (const std::optional<covey::membership_change> c = co_await changes.next()) {
        const covey::member& m = c->subject;
        if (c->kind == what::missed) {
            start_over(*c->now);
        } else if (c->kind == what::dead || c->kind == what::left) {
            here.erase(m.id());
        } else {
            here.insert(m.id());
        }
        if (json) {
            print_json(json_of(m, name_of(c->kind), here.size()), -1);
            continue;
        }
        const char* const words = words_for(c->kind);
        const std::string line = words == nullptr ? "some events were missed" : line_of(m) + " " + words;
        std::printf("%s; %zu member%s\n", line.c_str(), here.size(), here.size() == 1 ? "" : "s");
    }
}

}  // namespace peerd

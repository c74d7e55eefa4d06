#include <peerd/daemon/membership_log.hpp>

#include <peerd/common/text.hpp>

#include <covey/core/detail/concat.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <optional>
#include <set>

namespace peerd {

namespace {

struct event_text {
    const char* name;   ///< in JSON
    const char* words;  ///< for people, after the member
};

event_text text_of(covey::membership_event::what kind) {
    using what = covey::membership_event::what;
    switch (kind) {
        case what::joined: return {"joined", "joined"};
        case what::rejoined: return {"rejoined", "is back"};
        case what::suspected: return {"suspected", "does not answer"};
        case what::alive_again: return {"alive_again", "answers again"};
        case what::dead: return {"dead", "is gone (declared dead)"};
        case what::left: return {"left", "is gone"};
        case what::unreachable: return {"unreachable", "is reachable by TCP only"};
        case what::flaky: return {"flaky", "is flaky: it fails and recovers repeatedly"};
        case what::steady: return {"steady", "is steady again"};
        case what::partition_suspected: return {"partition_suspected", "suspects a network partition"};
        case what::healed: return {"healed", "sees the partition healed"};
        case what::updated: return {"updated", "updated its metadata"};
        case what::missed: break;
    }
    return {"missed", nullptr};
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
        const auto [event, words] = text_of(c->kind);
        const std::string id = covey::to_string(m.id()), address = covey::to_string(m.address());
        if (json) {
            print_json({{"event", event}, {"id", id}, {"name", m.name()}, {"address", address}, {"members", here.size()}}, -1);
            continue;
        }
        const std::string line =
            words == nullptr ? "some events were missed" : covey::detail::concat({m.name(), " (", id, ") at ", address, " ", words});
        std::printf("%s; %zu member%s\n", line.c_str(), here.size(), here.size() == 1 ? "" : "s");
    }
}

}  // namespace peerd

#include <covey/call/remote.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/durable/detail/shared_storage.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/task/when_all.hpp>

#include <unistd.h>

#include <algorithm>
#include <array>
#include <map>
#include <mutex>
#include <set>

namespace covey::durable::detail {
namespace {

constexpr std::chrono::seconds probe_timeout{10};
constexpr std::size_t max_checked_locations = 1024;

/// The peers that are known to share each directory with this one.
struct sharing_peers {
    std::vector<peer_id> unchecked(const std::string& directory, std::vector<peer_id> peers) {
        const std::lock_guard lock(mutex);
        if (checked.size() == max_checked_locations) checked.clear();
        std::erase_if(peers, [&known = checked[directory]](peer_id each) { return known.contains(each); });
        return peers;
    }
    void add(const std::string& directory, peer_id peer) {
        const std::lock_guard lock(mutex);
        if (const auto found = checked.find(directory); found != checked.end()) found->second.insert(peer);
    }

    std::mutex mutex;  // guards `checked`
    std::map<std::string, std::set<peer_id>> checked;
};

storage::store root_of(const std::string& location) {
    if (!location.empty()) return storage::store::open(location);
    const job_identity job = current_job();
    return job.cluster.sub(folder_of("jobs", job.unique_name));
}

/// Returns nothing if this peer sees the probe, and otherwise where it has looked.
task<std::string> find_probe(std::string location, std::string key) {
    const storage::store root = root_of(location);
    if (co_await root.exists(key)) co_return std::string();
    std::array<char, 256> host{};
    ::gethostname(host.data(), host.size() - 1);
    co_return root.location() + " on " + host.data();
}

/// A peer that does not answer, or has no such location at all, makes this check itself when it opens something.
task<std::string> ask_peer(peer_id peer, std::string location, std::string key, std::string directory, sharing_peers* known) {
    try {
        std::string other = co_await remote({.deadline = probe_timeout, .target = peer}, control_fn<find_probe>(), location, key);
        if (other.empty()) known->add(directory, peer);
        co_return other;
    } catch (const std::exception&) {
        co_return std::string();
    }
}

}  // namespace

task<void> require_shared(std::string location) {
    const task_context& here = co_await get_context();
    if (simulated_system::current() != nullptr || here.peer == nullptr) co_return;
    const storage::store root = root_of(location);
    const std::string directory = root.location();
    if (!directory.starts_with('/')) co_return;
    service_host& host = service_host::of(here);
    const std::shared_ptr<sharing_peers> known = host.get<sharing_peers>();
    std::vector<peer_id> peers = known->unchecked(directory, host.calls().in_reach());
    std::erase(peers, host.calls().self());
    if (peers.empty()) co_return;

    const std::string key = "probe-" + util::to_hex(random_bytes(8));
    co_await root.put(key, storage::bytes());
    std::vector<task<std::string>> asking;
    asking.reserve(peers.size());
    for (const peer_id each : peers) asking.push_back(ask_peer(each, location, key, directory, known.get()));
    const std::vector<std::string> answers = co_await when_all(std::move(asking));
    co_await root.remove(key);
    const auto other = std::ranges::find_if(answers, [](const std::string& each) { return !each.empty(); });
    if (other == answers.end()) co_return;
    const char* const remedy = location.empty() ? "start all daemons with the same `--storage`" : "use a shared directory or S3";
    throw storage::storage_error("cannot keep durable data in " + directory + ": another peer of this job has its own " + *other + "; " +
                                 remedy + ", or set `allow_unshared` if only this host will ever open it");
}

journal_request::journal_request(const open_options& options, std::string_view folder) : address(locate(options, folder)) {
    if (!options.allow_unshared) shared_location.emplace(options.location);
}

task<journal_place> resolve_shared(const journal_request* request) {
    if (request->shared_location) co_await require_shared(*request->shared_location);
    co_return co_await resolve(&request->address);
}

}  // namespace covey::durable::detail

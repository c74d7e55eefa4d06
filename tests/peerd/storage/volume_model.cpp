// Seeded histories of jobs, replicas and commands that append to the files of two volumes, on three daemons that are killed and cut off.
// The scheduler, the fences and the rule for commits are the real ones. histories.py draws such histories on real daemons.
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/queued_job.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/volumes/attachment_records.hpp>

#include <cluster/process.hpp>
#include <support/seeds.hpp>

#include <covey/core/random.hpp>

#include <catch2/catch.hpp>

#include <list>

namespace covey_test_volume_model {

using namespace peerd;
using namespace covey::durable::detail;

constexpr std::array<const char*, 3> logs{"log", "x/log", "y/log"};

/// A link has its contents in the manifest.
std::string text_at(const file_set& files, const std::string& path) {
    const file_entry* const entry = find_file(files, path);
    return entry != nullptr ? entry->target : "";
}

struct folder {
    volume_mount how;
    std::uint64_t token = 0;
    bool is_private = false;
    file_set base{}, files{};
    bool is_refused = false;
};

struct writer {
    job_spec spec;
    std::uint64_t token = 0;
    std::vector<std::pair<volume_mount, std::shared_ptr<folder>>> mounts{};  ///< empty while it prepares
    std::vector<std::tuple<std::string, std::string, std::string>> written{};
    std::optional<int> exit_code{};
};

struct host {
    host_report report;
    std::list<writer> writers{};
    bool is_cut_off = false;
};

class history {
public:
    explicit history(std::uint64_t seed) : m_dice(seed) {
        for (daemon_id id = 1; id <= 3; ++id)
            m_hosts.push_back({{id, 1, "d" + std::to_string(id), 4000, false, {3, 0, 0, {}}, {}, {}, {}, {}, false, true}});
    }

    void run() {
        for (int step = 0; step < 150; ++step) {
            if (m_active.size() < 8 && m_dice.chance(0.3)) submit();
            if (m_dice.chance(0.04)) ask_for_hold();
            host& some = m_hosts[m_dice.below(3)];
            if (m_dice.chance(some.is_cut_off ? 0.2 : 0.05)) some.is_cut_off = !some.is_cut_off;
            if (m_dice.chance(0.02)) {
                some.writers.clear();
                ++some.report.boot;
            }
            advance();
        }
        for (host& each : m_hosts) each.is_cut_off = false;
        for (int step = 0; step < 2000 && !m_active.empty(); ++step) advance();
        for (const auto& each : m_active) FAIL(each.first << " never ends: " << decode_job(each.second.value).reason);
    }

    int successes = 0, joins = 0, refusals = 0;

private:
    volume_mount draw_mount() { return {m_dice.chance(0.7) ? "a" : "b", {}, {}, {}, std::array{"", "", "x", "y"}[m_dice.below(4)]}; }

    void submit() {
        job_spec spec;
        const bool is_replica = m_dice.chance(0.25);
        const std::string number = std::to_string(++m_count);
        spec.id = is_replica ? "app:web" + number + ":0" : "job" + number;
        spec.needs.cpus = 1 + static_cast<std::uint32_t>(m_dice.below(2));
        if (!is_replica && m_dice.chance(0.2)) spec.peers = 2;
        const char* const option = std::array{"", "", "", ":exclusive", ":shared"}[m_dice.below(5)];
        for (const volume_mount& each : {draw_mount(), draw_mount()}) {
            if (!spec.settings.volumes.empty() && (spec.settings.volumes.contains(each.name) || m_dice.chance(0.5))) continue;
            add_volume_mount(spec.settings, each.name + (each.folder.empty() ? "" : "/" + each.folder) + "=" + each.name + option);
        }
        covey_test::add_queued_job(m_active, std::move(spec), m_now_ms);
    }

    void ask_for_hold() {
        const volume_mount how = draw_mount();
        const volume_hold hold{how.name, how.folder, "an upload", "", ""};
        m_attachments[volume_holds_prefix + ("/" + std::to_string(++m_count))] = {1, encode_volume_hold(hold)};
    }

    void advance() {
        m_now_ms += 500;
        const std::chrono::milliseconds now(m_now_ms);
        for (host& each : m_hosts) {
            for (writer& one : each.writers) act(each, one);
            if (!each.is_cut_off) talk(each);
        }
        use_holds();
        m_scheduler.see_attachments(m_attachments, now);
        for (const record_write& write : m_scheduler.plan(m_active, now, m_now_ms).writes) {
            if (write.key.starts_with(ended_jobs_prefix)) continue;
            record_map& to = write.key.starts_with(attachments_prefix) ? m_attachments : m_active;
            to.erase(write.key);
            if (write.value) to[write.key] = {write.expected_version + 1, *write.value};
        }
    }

    void talk(host& at) {
        at.report.attempts.clear();
        for (const writer& each : at.writers) {
            using enum attempt_report::outcome;
            const char* const reason = each.mounts.empty() && !each.exit_code ? attempt_report::preparing : "";
            at.report.attempts.push_back(
                {each.spec.id, each.token, each.exit_code ? exited : running, each.exit_code.value_or(0), reason, {}, {}});
        }
        m_scheduler.hear(at.report, std::chrono::milliseconds(m_now_ms));
        std::set<const writer*> wanted;
        for (const job_assignment& each : m_scheduler.assignments(at.report.daemon, m_active)) {
            auto found =
                std::ranges::find_if(at.writers, [&](const writer& one) { return one.spec.id == each.spec.id && one.token == each.token; });
            if (found == at.writers.end()) found = at.writers.insert(found, {each.spec, each.token});
            if (!each.stopped_by.empty() && !found->exit_code) end(at, *found);
            wanted.insert(&*found);
        }
        at.writers.remove_if([&](const writer& each) { return !wanted.contains(&each); });
    }

    void act(host& at, writer& one) {
        if (one.exit_code || m_dice.chance(0.3)) return;
        if (one.mounts.empty()) return attach(at, one);
        for (const auto& [how, files] : one.mounts) {
            const std::string path = logs[m_dice.below(logs.size())];
            if (is_within(path, how.folder)) one.written.emplace_back(how.name, path, append(*files, path));
        }
        if (m_dice.chance(0.15)) return end(at, one);
        if (m_dice.chance(0.3) && !commit_all(at, one)) one.exit_code = 1;
    }

    std::string append(folder& to, const std::string& path) {
        const std::string word = "(" + std::to_string(++m_count) + ")";
        to.files[path] = {entry_kind::link, 0777, file_time{}, {}, text_at(to.files, path) + word};
        return word;
    }

    std::shared_ptr<folder> fetch(const volume_mount& how, std::uint64_t token, bool is_private) {
        manifest& volume = m_volumes[how.name];
        const auto lost = m_attachments.find(lost_writers_prefix + how.name);
        const std::vector<lost_writers> all = decode_lost_writers(lost != m_attachments.end() ? lost->second.value : "");
        for (const volume_fence& each : fences_for(all, how.folder, how.mode == mount_mode::shared)) {
            if (each.token < token) volume.admit(std::string(fence_prefix) + each.folder, each.token);
        }
        return std::make_shared<folder>(folder{how, token, is_private, volume.files, volume.files});
    }

    void attach(host& at, writer& next) {
        const bool is_spread = next.spec.settings.progress.is_spread;
        for (volume_mount how : mounts_of(next.spec)) {
            if (is_spread && how.mode == mount_mode::attached) how.mode = mount_mode::shared;
            std::shared_ptr<folder> found;
            for (const writer& other : at.writers) {
                for (const auto& [its, files] : other.mounts) {
                    if (!is_spread && !other.exit_code && !files->is_private && !files->is_refused && its.name == how.name &&
                        its.mode == how.mode && folders_overlap(its.folder, how.folder) && is_within(how.folder, files->how.folder))
                        found = files;
                }
            }
            joins += found != nullptr ? 1 : 0;
            next.mounts.emplace_back(how, found ? found : fetch(how, next.token, is_spread || how.mode == mount_mode::exclusive));
        }
    }

    /// The invariant, first half: the files of each version begin with those of the one before, as on one disk.
    bool commit(folder& from) {
        manifest& volume = m_volumes[from.how.name];
        const file_changes changes = changes_between(from.base, from.files);
        const auto base_of = [&from](const std::string& path) { return find_file(from.base, path); };
        from.is_refused = from.is_refused || !find_conflicts(volume.files, changes, base_of).empty() ||
                          std::ranges::any_of(changes, [&](const auto& each) { return is_fenced(volume, each.first, from.token); });
        if (from.is_refused) return false;
        for (const auto& [path, entry] : changes) REQUIRE(entry.value().target.starts_with(text_at(volume.files, path)));
        volume.apply(changes, {}, {}, ++m_count);
        from.base = from.files;
        return true;
    }

    bool commit_all(const host& at, const writer& one) {
        const auto found = m_active.find(active_jobs_prefix + one.spec.id);
        const job_record job = found != m_active.end() ? decode_job(found->second.value) : job_record();
        const bool is_lost = job.phase != job_phase::running || job.token != one.token;
        return std::ranges::all_of(one.mounts, [&](const auto& each) {
            if (commit(*each.second)) return true;
            ++refusals;
            INFO(one.spec.id << " on " << at.report.name << " is refused, although its folder was not to be written elsewhere");
            REQUIRE((is_lost || each.first.mode == mount_mode::shared || one.spec.settings.progress.is_spread));
            return false;
        });
    }

    /// The second half: the volume has all that a successful writer wrote.
    void end(const host& at, writer& one) {
        one.exit_code = commit_all(at, one) ? 0 : 1;
        if (one.exit_code != 0) return;
        ++successes;
        for (const auto& [volume, path, word] : one.written)
            REQUIRE(text_at(m_volumes[volume].files, path).find(word) != std::string::npos);
    }

    /// A command fetches at one step and commits at the next.
    void use_holds() {
        std::erase_if(m_attachments, [this](const auto& each) {
            if (!each.first.starts_with(volume_holds_prefix)) return false;
            const volume_hold hold = decode_volume_hold(each.second.value);
            if (!hold.is_granted) return hold.is_refused;
            std::shared_ptr<folder>& files = m_uploads[each.first];
            if (!files) {
                files = fetch({hold.volume, {}, mount_mode::exclusive, {}, hold.folder}, UINT64_MAX, true);
                append(*files, hold.folder.empty() ? "x/log" : hold.folder + "/log");
                return false;
            }
            REQUIRE(commit(*files));
            return true;
        });
    }

    covey::random_source m_dice;
    job_scheduler m_scheduler{std::chrono::milliseconds(0)};
    record_map m_active, m_attachments;
    std::vector<host> m_hosts;
    std::map<std::string, manifest> m_volumes;
    std::map<std::string, std::shared_ptr<folder>> m_uploads;
    std::int64_t m_now_ms = 1'000'000;
    std::uint64_t m_count = 0;
};

TEST_CASE("the writes of successful writers are in the history, in an order that one disk could have had") {
    int successes = 0, joins = 0, refusals = 0;
    covey_test::run_seeds(100, [&](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        history drawn(seed);
        drawn.run();
        successes += drawn.successes;
        joins += drawn.joins;
        refusals += drawn.refusals;
    });
    std::printf("%d writers have succeeded, %d mounts have joined a folder, %d commits were refused\n", successes, joins, refusals);
    CHECK(successes > 0);
}

TEST_CASE("frozen records of attachments are read") {
    const std::string samples = COVEY_TESTS_DIR "/peerd/storage/samples/";
    CHECK(decode_lost_writers(covey_test::read_file(samples + "lost-writers-1")) ==
          std::vector<lost_writers>{{"", false, 7}, {"x", true, 300}});
    const volume_hold hold = decode_volume_hold(covey_test::read_file(samples + "volume-hold-1"));
    CHECK(std::tie(hold.volume, hold.folder, hold.parent, hold.is_granted, hold.reason) == std::tuple("v", "x", "alice~job", true, "why"));
    CHECK_THROWS(decode_volume_hold("covey-volume-hold 2\n"));
}

}  // namespace covey_test_volume_model

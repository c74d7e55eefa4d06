// Seeded histories of jobs, apps, functions, uploads, restores, prunes and kills on two volumes in memory.
// histories.py draws such histories on real daemons.
#include <covey/core/random.hpp>
#include <covey/durable/detail/joint_commit.hpp>
#include <covey/durable/detail/volume_prune.hpp>
#include <covey/sched/default_pool.hpp>
#include <covey/storage/error.hpp>

#include <catch2/catch.hpp>

#include <cstdlib>
#include <mutex>

namespace covey_test_volume_model {

using namespace covey::durable::detail;
using covey::sync_wait;

class memory_backend final : public covey::storage::backend {
public:
    bool write(const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) override {
        const std::lock_guard lock(m_mutex);
        if (mode == covey::storage::write_mode::if_absent && m_blobs.contains(key)) return false;
        covey::storage::bytes& blob = m_blobs[key] = covey::storage::bytes(head.begin(), head.end());
        blob.insert(blob.end(), body.begin(), body.end());
        return true;
    }
    std::optional<covey::storage::bytes> read(const std::string& key) override {
        const std::lock_guard lock(m_mutex);
        const auto found = m_blobs.find(key);
        return found != m_blobs.end() ? std::optional(found->second) : std::nullopt;
    }
    bool exists(const std::string& key) override { return read(key).has_value(); }
    std::vector<std::string> list(const std::string& prefix) override {
        const std::lock_guard lock(m_mutex);
        std::vector<std::string> keys;
        for (auto at = m_blobs.lower_bound(prefix); at != m_blobs.end() && at->first.starts_with(prefix); ++at) keys.push_back(at->first);
        return keys;
    }
    void remove(const std::string& key) override {
        const std::lock_guard lock(m_mutex);
        m_blobs.erase(key);
    }
    std::string location() const override { return "memory"; }

private:
    std::mutex m_mutex;
    std::map<std::string, covey::storage::bytes> m_blobs;
};

/// A link has its contents in the manifest.
file_entry holding(const std::string& text) { return {entry_kind::link, 0777, file_time{}, {}, text}; }

std::string text_at(const file_set& files, const std::string& path) {
    const file_entry* const entry = find_file(files, path);
    return entry != nullptr ? entry->target : "";
}

/// A log begins with the contents of the database that it was written for.
void require_whole_database(const file_set& files) {
    if (files.contains("db-wal")) REQUIRE_THAT(text_at(files, "db-wal"), Catch::Matchers::StartsWith(text_at(files, "db") + "+"));
}

/// The database with its log counts as one part, under its own name.
using file_part = std::pair<std::string, std::string>;

file_part database_in(const file_set& files) { return {"db", text_at(files, "db") + " " + text_at(files, "db-wal")}; }

std::set<file_part> parts_in(const file_set& files) {
    std::set<file_part> parts{database_in(files)};
    for (const auto& [path, entry] : files) {
        if (!path.starts_with("db")) parts.emplace(path, entry.target);
    }
    return parts;
}

struct mount {
    volume_store store;
    mount_terms terms;
    file_set base{}, folder{};
    std::uint64_t seen = 0;
    std::map<std::string, std::string> written{};  ///< the last state of each part that this start has changed

    writer_base as_base() const {
        return {[this](const std::string& path) { return find_file(base, path); }, [](const std::string&) { return true; }};
    }
};

enum class role : std::uint8_t { app, function, job, other_job, exclusive_job };

class history {
public:
    history(std::uint64_t seed, std::map<std::string, int>& seen) : m_dice(seed), m_seen(seen) {
        for (std::size_t i = 0; i < 2; ++i) {
            m_volumes.emplace_back(m_storage.sub("volume-" + std::to_string(i)), volume_writer{.by = "person"});
            upload(i, m_dice.chance(0.5) ? "model" : "db");
        }
        deploy();
    }

    void step() {
        const auto who = static_cast<role>(m_dice.below(4));
        const std::size_t which = m_dice.below(2);
        const std::uint64_t choice = m_dice.below(100);
        if (choice < 4) return upload(which, m_dice.chance(0.5) ? "model" : "db");
        if (choice < 7) return restore(which);
        if (choice < 11) return prune(which);
        if (choice < 16) return deploy();
        if (choice < 19) return roll_back();
        if (choice < 22) return migrate(which);
        if (!m_running.contains(who)) return start(who);
        if (choice < 60) return write(who, which);
        if (choice < 74) return static_cast<void>(commit(who, 2));
        if (choice < 82) return static_cast<void>(commit(who, 1));  // the second volume's storage fails
        if (choice < 90) return stop(who);
        if (choice < 94) return kill_daemon(who);
        commit(who, m_dice.below(2));  // its host is lost before its first or second part
        m_running.erase(who);
    }

    void finish() {
        while (!m_running.empty()) stop(m_running.begin()->first);
    }

private:
    std::string fresh_text() { return std::to_string(++m_serial); }

    volume_store& current(std::size_t which) {
        sync_wait(m_volumes[which].refresh());
        require_whole_database(m_volumes[which].files());
        return m_volumes[which];
    }

    void require_existed(std::size_t which, const file_set& files) const {
        for (const file_part& each : parts_in(files)) REQUIRE((m_existed[which].contains(each) || each == database_in({})));
    }

    void note_version(std::size_t which, std::uint64_t version) {
        const file_set& files = m_real[which][version] = sync_wait(current(which).files_at(version));
        require_existed(which, files);
        m_stored[which].merge(parts_in(files));
    }
    void note_version(std::size_t which) { note_version(which, current(which).version()); }

    void upload(std::size_t which, const std::string& path) {
        file_changes changes{{path, holding(fresh_text())}};
        m_existed[which].merge(parts_in({{path, *changes[path]}}));
        for (const std::string& each : find_stale_journals(current(which).files(), changes)) changes[each].reset();
        sync_wait(m_volumes[which].commit(&changes));
        note_version(which);
    }

    std::uint64_t draw_version(std::size_t which) {
        return std::next(m_real[which].begin(), static_cast<std::ptrdiff_t>(m_dice.below(m_real[which].size())))->first;
    }

    void restore(std::size_t which) {
        const std::uint64_t version = draw_version(which);
        const std::size_t count = sync_wait(restore_version(&current(which), version));
        REQUIRE(current(which).files() == m_real[which].at(version));
        if (count != 0) note_version(which);
        m_restored[which] = m_volumes[which].version();
        m_has_pair = false;
        ++m_seen["restores"];
    }

    void prune(std::size_t which) {
        std::vector<volume_pin> pins;
        for (const auto& build : m_builds) {
            if (build[which].version) pins.push_back({"app web", *build[which].version, build[which].since});
        }
        const std::uint64_t keep = 1 + m_dice.below(3);
        const std::function<std::vector<volume_pin>()> find_pins = [&pins] { return pins; };
        m_app_database[which].reset();  // a prune forgets who has written what, unless that is pinned
        sync_wait(prune_volume(&current(which), keep, &find_pins));
        while (m_real[which].size() > keep) m_real[which].erase(m_real[which].begin());
        for (const auto& [version, files] : m_real[which]) REQUIRE(sync_wait(m_volumes[which].files_at(version)) == files);
    }

    void deploy() {
        std::array<mount_terms, 2> build;
        for (std::size_t i = 0; i < 2; ++i) {
            const std::uint64_t newest = current(i).version(), kind = m_dice.below(4);
            build[i] = {"app web", kind == 0 ? draw_version(i) : newest, newest, kind == 0};
            if (kind == 1) build[i].version.reset();
        }
        m_builds.insert(m_builds.begin(), build);
        m_builds.resize(std::min<std::size_t>(m_builds.size(), 2));
        stop(role::app);  // its last commit comes after the version was chosen
        start(role::app);
        for (std::size_t i = 0; i < 2; ++i) {
            if (!build[i].is_named) continue;
            REQUIRE(m_running.at(role::app)[i].folder == sync_wait(current(i).files_at(*build[i].version)));
            ++m_seen["named starts"];
        }
    }

    void roll_back() {
        std::ranges::reverse(m_builds);
        stop(role::app);
        start(role::app);
    }

    /// The apps get all that a job with exclusive mounts has written, whatever they keep, and whether or not they have written.
    void migrate(std::size_t which) {
        stop(role::app);
        stop(role::function);
        start(role::exclusive_job);
        write(role::exclusive_job, which);
        const file_set result = m_running.at(role::exclusive_job)[which].folder;
        REQUIRE(commit(role::exclusive_job, 2));
        m_other_wrote[which] = std::max(m_other_wrote[which], current(which).version());
        stop(role::exclusive_job);
        const std::uint64_t version = current(which).version();
        start(role::app);
        if (current(which).version() == version) REQUIRE(m_running.at(role::app)[which].folder == result);
        ++m_seen["exclusive jobs"];
    }

    /// The daemon returns, and commits the folders unless another has gone on with their files.
    void kill_daemon(role who) {
        bool may_commit = true;
        for (mount& each : m_running.at(who)) {
            sync_wait(each.store.refresh());
            may_commit = may_commit && find_contested(each, changes_between(each.base, each.folder), "").empty();
        }
        may_commit = may_commit && commit(who, 2);
        m_seen["recovered folders"] += may_commit ? 1 : 0;
        end(who, may_commit);
    }

    static std::vector<std::string> find_contested(const mount& from, const file_changes& changes, const std::string& sole_owner) {
        std::vector<std::string> contested = find_replaced_files(from.store.files(), changes, from.as_base());
        for (const std::string& each : find_missing_paths(from.store.latest(), changes, from.as_base(), sole_owner))
            contested.push_back(each);
        return contested;
    }

    void start(role who) {
        std::string name = std::array{"app web", "app function", "job one", "job two", "job three"}.at(static_cast<std::size_t>(who));
        if (who == role::exclusive_job) name += exclusive_suffix;
        const std::uint64_t token = who == role::app ? ++m_serial : 0;
        std::vector<mount>& mounts = m_running[who];
        m_joint.erase(who);
        for (std::size_t i = 0; i < 2; ++i) {
            volume_store store(m_volumes[i].storage(), {token != 0 ? name : "", token, name.starts_with("app") ? name : "", name});
            mounts.push_back({std::move(store), who == role::app ? m_builds[0][i] : mount_terms{name}});
            sync_wait(mounts[i].store.refresh());
        }
        const std::array before{current(0).version(), current(1).version()};
        if (!sync_wait(complete_joint_commits({&mounts[0].store, &mounts[1].store})).empty()) m_has_pair = false;  // which is reported
        for (std::size_t i = 0; i < 2; ++i) {
            for (std::uint64_t version = before.at(i) + 1; version <= current(i).version(); ++version) {
                note_version(i, version);
                m_app_database[i].reset();
                require_whole_database(m_real[i][version]);
                ++m_seen["completed commits"];
            }
        }
        for (std::size_t i = 0; i < 2; ++i) fetch(mounts[i], i);
        if (who == role::job && m_has_pair) REQUIRE(text_at(mounts[0].folder, "progress") == text_at(mounts[1].folder, "progress"));
    }

    void fetch(mount& to, std::size_t which) {
        const std::function<void(manifest&)> record = [&to](manifest& next) { record_first_start(next, to.terms, to.store.version() + 1); };
        if (lacks_first_start(to.store.latest(), to.terms)) sync_wait(to.store.amend(&record));
        const manifest& latest = to.store.latest();
        const file_set pinned = sync_wait(to.store.files_at(to.terms.version.value_or(to.store.version())));
        to.base = to.folder = view_at_start(latest, pinned, to.terms);
        to.seen = to.store.version();
        require_whole_database(to.folder);
        require_existed(which, to.folder);
        if (!to.terms.version || to.terms.is_named) return;
        // An app with a database has the latest one, and its model changes only together with that.
        if (m_app_wrote[which] > to.terms.since) {
            for (const char* const each : {"db", "db-wal"}) REQUIRE(text_at(to.folder, each) == text_at(latest.files, each));
        }
        if (m_restored[which] > to.terms.since) REQUIRE(to.folder == latest.files);
        if (pinned.contains("model") && std::max(m_restored[which], m_other_wrote[which]) <= to.terms.since &&
            text_at(pinned, "model") != text_at(latest.files, "model")) {
            m_seen["kept models"] += to.folder != latest.files ? 1 : 0;
            REQUIRE((text_at(to.folder, "model") == text_at(pinned, "model") || text_at(pinned, "db") != text_at(latest.files, "db") ||
                     is_state_taken_after(latest, "app web", to.terms.since)));
        }
    }

    void write(role who, std::size_t which) {
        std::vector<mount>& mounts = m_running.at(who);
        file_set& folder = mounts[which].folder;
        const std::string text = fresh_text();
        const std::uint64_t kind = m_dice.below(4);
        const std::array before{parts_in(mounts[0].folder), parts_in(mounts[1].folder)};
        if (who == role::job && kind < 2) {
            for (mount& each : mounts) each.folder["progress"] = holding(text);
        } else if (kind == 0) {
            folder["own-" + std::to_string(static_cast<int>(who))] = holding(text);
        } else if (kind % 2 == 1 && folder.contains("db")) {
            folder["db-wal"] = holding(text_at(folder, "db") + "+" + text);
        } else {
            folder["db"] = holding(text);
            folder.erase("db-wal");
        }
        for (std::size_t i = 0; i < 2; ++i) {
            for (const file_part& each : parts_in(mounts[i].folder)) {
                if (!before.at(i).contains(each)) mounts[i].written[each.first] = m_existed[i].insert(each).first->second;
            }
        }
    }

    /// Publishes the first `count` parts. Returns false if it is refused, so that its files would be kept.
    bool commit(role who, std::size_t count) {
        std::vector<mount>& mounts = m_running.at(who);
        std::array<file_changes, 2> changes;
        for (std::size_t i = 0; i < 2; ++i) {
            mount& each = mounts[i];
            sync_wait(each.store.refresh());
            changes[i] = changes_between(each.base, each.folder);
            if (changes[i].empty()) continue;
            REQUIRE(is_restored_after(each.store.latest(), each.seen) == (m_restored[i] > each.seen));
            if (m_restored[i] > each.seen) return false;
            const auto is_database = [](const std::string& path) { return path == "db"; };
            if (who >= role::job &&
                !find_overrun_app(each.store.latest(), find_contested(each, changes[i], ""), each.seen, is_database).empty()) {
                ++m_seen["refused jobs"];
                return false;
            }
            for (const std::string& path :
                 find_missing_paths(each.store.latest(), changes[i], each.as_base(), each.terms.version ? "app web" : "")) {
                changes[i][path] = each.folder.contains(path) ? std::optional(each.folder.at(path)) : std::nullopt;
                ++m_seen["completed states"];
            }
        }
        joint_commits& together = m_joint[who];
        sync_wait(together.announce({{&mounts[0].store, &changes[0]}, {&mounts[1].store, &changes[1]}}));
        for (std::size_t i = 0; i < count; ++i) publish(who, i, changes[i]);
        if (count == 2) sync_wait(together.finish());
        if (count == 2 && changes[0].contains("progress") && changes[1].contains("progress")) m_has_pair = true;
        if (count == 1 && !changes[0].empty() && (changes[1].contains("db") || changes[1].contains("db-wal")) && who != role::app)
            m_other_wrote[1] = UINT64_MAX;  // at a time that the model does not follow
        return true;
    }

    void publish(role who, std::size_t which, const file_changes& changes) {
        if (changes.empty()) return;
        mount& from = m_running.at(who)[which];
        const file_set before = from.store.files();
        const std::vector<std::string> told = find_replaced_files(before, changes, from.as_base());
        sync_wait(from.store.commit(&changes));
        note_version(which);
        for (const auto& [path, entry] : before) {
            const bool is_replaced = text_at(from.store.files(), path) != entry.target && text_at(from.base, path) != entry.target;
            REQUIRE(is_replaced == (std::ranges::count(told, path) != 0));
        }
        // No job replaces an app's database that it has not seen.
        if (who >= role::job && m_app_database[which] == database_in(before) && m_app_wrote[which] > from.seen &&
            database_in(before) != database_in(from.base))
            REQUIRE(database_in(from.store.files()) == database_in(before));
        if (database_in(from.store.files()) != database_in(before)) {
            m_app_database[which].reset();
            if (who == role::app) m_app_database[which] = database_in(from.store.files());
        }
        for (const auto& each : changes_between(from.base, from.folder))
            REQUIRE(text_at(from.store.files(), each.first) == text_at(from.folder, each.first));
        from.base = from.folder;
        m_seen["replaced files"] += static_cast<int>(told.size());
        std::uint64_t& wrote = (who == role::app ? m_app_wrote : m_other_wrote)[which];
        if (changes.contains("db") || changes.contains("db-wal")) wrote = std::max(wrote, from.store.version());
    }

    void stop(role who) {
        if (m_running.contains(who)) end(who, commit(who, 2));
    }

    /// What it has last written is in a version, unless its folders are kept.
    void end(role who, bool has_committed) {
        for (std::size_t i = 0; has_committed && i < 2; ++i) {
            for (const auto& each : m_running.at(who)[i].written) REQUIRE(m_stored[i].contains(each));
        }
        m_seen["kept folders"] += has_committed ? 0 : 1;
        m_running.erase(who);
    }

    covey::random_source m_dice;
    std::map<std::string, int>& m_seen;
    covey::storage::store m_storage{std::make_shared<memory_backend>()};
    std::vector<volume_store> m_volumes;
    std::array<std::map<std::uint64_t, file_set>, 2> m_real;  // the versions that have changed files, and must be there
    std::array<std::set<file_part>, 2> m_existed, m_stored;   // in any writer's folder, and in any version
    std::array<std::optional<file_part>, 2> m_app_database;   // if the latest one is the app's
    std::array<std::uint64_t, 2> m_restored{}, m_app_wrote{}, m_other_wrote{};
    std::vector<std::array<mount_terms, 2>> m_builds;  // the current one first
    std::map<role, std::vector<mount>> m_running;
    std::map<role, joint_commits> m_joint;
    bool m_has_pair = true;  // nobody was told that the volumes are of different moments
    unsigned m_serial = 0;
};

TEST_CASE("every start sees a state that existed, no last state is lost, and every replaced file is named") {
    const char *const one = std::getenv("COVEY_SIM_SEED"), *const many = std::getenv("COVEY_SIM_SEEDS");
    const std::uint64_t first = one != nullptr ? std::stoull(one) : 0;
    const std::uint64_t count = many != nullptr ? std::stoull(many) : one != nullptr ? 1 : 40;
    std::map<std::string, int> seen;
    for (std::uint64_t seed = first; seed < first + count; ++seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        history drawn(seed, seen);
        for (int step = 0; step < 100; ++step) drawn.step();
        drawn.finish();
    }
    for (const char* const each : {"restores", "named starts", "completed commits", "completed states", "kept models", "replaced files",
                                   "kept folders", "exclusive jobs", "refused jobs", "recovered folders"}) {
        INFO(each);
        CHECK((count < 40 || seen[each] > 0));
    }
}

}  // namespace covey_test_volume_model

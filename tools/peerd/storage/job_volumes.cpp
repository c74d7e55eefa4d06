#include <peerd/storage/job_volumes.hpp>

#include <peerd/bundles/workspace.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/task_set.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/volume_changes.hpp>
#include <peerd/storage/volume_share.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <filesystem>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr std::uint64_t default_commit_seconds = 5;
constexpr std::size_t max_kept_results = 1000;

/// Replicas and batches write side by side, so none fences another off as a start of the same job.
bool has_fellow_writers(const job_spec& spec) { return is_replica_id(spec.id) || is_batch_id(spec.id); }

/// Replaces "~" in the path. `earlier`: the mounts that have their folders.
void resolve_home(volume_mount& mount, const std::string& home, std::span<const volume_mount> earlier) {
    if (!home.starts_with('/') || (home == "/" && mount.path == "~"))
        throw_failure(failure_code::bad_argument, "cannot put a volume at " + mount.path + ": the job has no home here",
                      "add --env HOME=/home/job");
    mount.path = std::filesystem::path(home + mount.path.substr(1)).lexically_normal();
    if (mount.path.ends_with('/')) mount.path.pop_back();
    for (const volume_mount& each : earlier) check_mounts_apart(each, mount);
}

}  // namespace

job_volumes::job_volumes(job_service& jobs, job_host& host, own_storage& storage)
    : m_jobs(jobs),
      m_host(host),
      m_storage(storage),
      m_cache(jobs.options().directory + "/volume-cache"),
      m_kept(host.programs().directory() + "/kept"),
      m_folders(m_kept, host.programs().workspaces()),
      m_left(keep_left_folders(records_folder(), host.programs().workspaces(), m_kept)) {}

covey::task<storage_site> job_volumes::locate_patiently(std::string name, bool creates, mounted_volume::logger tell_cause) {
    bool has_told = false;
    for (const std::chrono::milliseconds give_up = steady_ms() + 10s;;) {
        try {
            co_return co_await locate_volume(name, creates);
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::unreachable || steady_ms() >= give_up) throw;
            if (!std::exchange(has_told, true)) tell_cause(words_of(e));
        }
        co_await covey::schedule_after(500ms);
    }
}

volumes::volume_store job_volumes::open_volume(const storage_site& site, const std::string& name, volumes::volume_writer writer) {
    record_store& records = m_jobs.records();
    const covey::storage::store storage(
        site.daemon == records.id() ? m_storage.backend() : std::make_shared<remote_storage>(records.self(), site.daemon, site.name));
    return volumes::volume_store(storage.sub(volume_folder(name)), std::move(writer));
}

job_volumes::share::share(job_volumes& owner, covey::scope& tasks, const job_spec& spec, const job_order& order, std::uint64_t token)
    : m_owner(owner),
      m_tasks(tasks),
      m_interval(std::min<std::uint64_t>(spec.settings.commit_every_s.value_or(default_commit_seconds), INT32_MAX)),
      m_token(token),
      m_mounts(mounts_of(spec)),
      m_has_main(order.first == 0),
      m_leads(m_has_main && !has_fellow_writers(spec)),
      m_is_alone(max_peers_of(spec) <= order.count),
      m_commits_jointly(has_ranks(spec) && !m_is_alone),
      m_committed_at(steady_ms()) {
    m_result->job = m_state.job = spec.id;
    m_result->token = has_fellow_writers(spec) ? 0 : token;
    m_writer->job = spec.id;
    m_writer->author = is_replica_id(spec.id) ? "app " + std::string(app_of_replica(spec.id)) : "job " + array_of_batch(spec.id);
    if (!spec.settings.exclusive_volumes.empty()) m_writer->author += " (exclusive)";
    m_writer->owner = owner_in(spec.id);
    m_writer->is_spread = spec.settings.progress.is_spread;
}

covey::task<void> job_volumes::share::mount(const job_spec& spec, launch_options& launch) {
    volume_mounts(spec.settings);  // which checks them
    m_early_log = launch.log;
    std::vector<volume_mount> mounts = m_mounts;
    std::map<std::string, std::string> folders;
    const std::function<void()> make = [&] {
        program_store& programs = m_owner.m_host.programs();
        fill_spare_file(m_owner.spare_file());
        m_workspace = std::make_shared<workspace>(programs, spec.program, launch.layout);
        for (volume_mount& each : mounts) {
            if (each.is_in_home()) resolve_home(each, m_workspace->home(spec.environment), std::span(mounts).first(folders.size()));
            folders[each.path] = m_workspace->add_folder(each.path);
        }
        m_folder = m_workspace->path();
        connect_writer(mounts);
        if (launch.confined && !m_writer->mounts.empty()) launch.confined->common = m_owner.namespaces_of(m_writer->owner);
    };
    std::exception_ptr failure;
    try {
        co_await covey::blocking(make);
        co_await fetch_all(spec, mounts);
        co_await place_all(spec, std::move(folders), launch);
    } catch (const covey::error& e) {
        if (e.code() == covey::errc::unreachable) log("a volume is out of reach, so this start is given up: " + words_of(e));
        failure = std::current_exception();
    } catch (...) {
        failure = std::current_exception();
    }
    launch.within = m_placed ? m_placed->mounts : nullptr;
    launch.folder = m_workspace;
    const std::lock_guard lock(m_state_mutex);
    m_state.waits_for.clear();
    m_early_log = nullptr;
    if (failure) std::rethrow_exception(failure);
}

/// Its folders may outlast it.
void job_volumes::share::connect_writer(const std::vector<volume_mount>& mounts) {
    const std::weak_ptr<share> weak = weak_from_this();
    for (const volume_mount& each : mounts) {
        if (!each.is_read_only()) m_writer->mounts.push_back({each});
    }
    m_writer->roots = [weak] {
        const std::shared_ptr<share> self = weak.lock();
        return self && self->m_has_started ? std::optional(self->roots()) : std::nullopt;
    };
    m_writer->log = [weak](const std::string& line) {
        if (const std::shared_ptr<share> self = weak.lock()) self->log(line);
    };
    m_writer->stop = [weak](const std::string& cause) {
        if (const std::shared_ptr<share> self = weak.lock()) self->end_for(cause);
    };
}

covey::task<void> job_volumes::share::place_all(const job_spec& spec, std::map<std::string, std::string> folders, launch_options& launch) {
    placement_request request;
    request.other_user = launch.other_user;
    request.needs_namespace = launch.confined && launch.confined->common && launch.other_user == 0;
    request.log = m_writer->log;
    std::vector<volume_mount> all;
    for (const folder_writer::mount& each : m_writer->mounts) all.push_back(each.how);
    for (std::optional<mounted_volume>& each : m_read_only) {
        request.fetched.emplace_back(&each.value(), folders.at(all.emplace_back(each.value().how()).path));
    }
    if (!is_batch_id(spec.id)) co_await covey::blocking([&] { request.stable_path = find_stable_path(*m_workspace, all); });
    for (folder_writer::mount& each : m_writer->mounts) {
        const std::string& folder = folders.at(each.how.path);
        if (!each.is_joined) {
            request.fetched.emplace_back(&each.folder->files.value(), folder);
            continue;
        }
        std::vector<std::string> paths;
        if (!each.how.path.starts_with('/') && !m_workspace->has_fixed_path())
            paths.push_back(request.stable_path.empty() ? folder : request.stable_path + folder.substr(m_folder.size()));
        set_waiting("a commit of the volume " + each.how.name);
        request.joined[folder] = co_await m_owner.m_folders.enter(&each, launch.other_user, std::move(paths));
    }
    m_placed = std::make_shared<const placed_volumes>(co_await place_volumes(&request, m_workspace.get(), &m_owner.m_cache));
    m_workspace->show_at(m_placed->plan.second_path);
    co_await covey::blocking([this] { keep_records(); });
    m_owner.m_folders.open(m_writer, m_workspace, m_placed);
}

void job_volumes::share::keep_records() {
    mount_facts facts;
    facts.job = m_result->job;
    facts.workspace = std::filesystem::path(m_folder).filename();
    for (const auto& [folder, layers] : m_placed->plan.overlays) {
        const auto shows_it = [&source = folder](const auto& each) { return each.second == source; };
        if (std::ranges::none_of(m_placed->plan.read_only, shows_it)) facts.overlays[folder.substr(m_folder.size() + 1)] = layers;
    }
    facts.privilege = m_placed->privilege;
    facts.boot = boot_of_machine();
    facts.began_ns = wall_clock_ms() * 1'000'000;
    facts.may_commit = !m_commits_jointly;
    int count = 0;
    for (const folder_writer::mount& each : m_writer->mounts) {
        if (!each.is_joined)
            each.folder->files.value().keep_record(m_owner.records_folder() + "/" + facts.workspace + "-" + std::to_string(++count), facts);
    }
}

/// Brings the stores to versions that no joint commit has reached only in part, and fetches those.
covey::task<void> job_volumes::share::fetch_together(std::vector<mounted_volume*> all) {
    constexpr int max_rounds = 5;
    std::vector<volumes::volume_store*> written;
    for (mounted_volume* const each : all) {
        if (!each->how().is_read_only()) written.push_back(&each->store());
    }
    bool has_moved = all.size() > 1;
    for (int round = 0; has_moved && round < max_rounds; ++round) {
        std::vector<std::string> incomplete;
        if (written.size() > 1) incomplete = co_await volumes::complete_joint_commits(written);
        for (const std::string& each : incomplete) {
            const std::string cause = "a commit to several volumes was interrupted, and its part for " + each +
                                      " is lost, because that has been changed or pruned since";
            m_result->add_loss(loss_kind::failed_commit, cause);
            warn(cause);
        }
        has_moved = false;
        for (mounted_volume* const each : all) {
            const std::uint64_t before = each->store().version();
            co_await each->store().refresh();
            has_moved = has_moved || each->store().version() != before;
        }
    }
    for (mounted_volume* const each : all) {
        set_waiting(each->source());
        co_await each->fetch(&m_owner.m_cache);
    }
}

covey::task<void> job_volumes::share::fetch_all(const job_spec& spec, const std::vector<volume_mount>& mounts) {
    const bool is_restart = m_leads && !spec.settings.history.daemons.empty();
    std::set<std::string> names;
    for (const volume_mount& each : mounts) names.insert(each.name);
    if (!names.empty()) co_await m_owner.recover(names);
    if (m_leads) co_await catch_up_with_apps();
    if (!m_writer->mounts.empty()) set_waiting("another job to fetch or commit the volume " + m_writer->mounts[0].how.name);
    co_await m_owner.m_folders.attach(m_writer);
    std::vector<mounted_volume*> all;
    for (const folder_writer::mount& each : m_writer->mounts) {
        if (each.is_joined) continue;
        co_await make_volume(&each.folder->files, each.how, &spec, each.folder.get());
        const std::vector<lost_writers> lost = co_await read_lost_writers(each.how.name);
        const bool is_shared = each.how.mode == mount_mode::shared || (m_writer->is_spread && each.how.mode == mount_mode::attached);
        std::vector<volumes::volume_fence> fences = fences_for(lost, each.how.folder, is_shared);
        std::erase_if(fences, [this](const volumes::volume_fence& fence) { return fence.token >= m_token; });  // it is lost itself
        co_await all.emplace_back(&each.folder->files.value())->open(std::move(fences), is_restart && m_writer->is_spread);
    }
    const std::size_t written = all.size();
    for (const volume_mount& each : mounts) {
        if (!each.is_read_only()) continue;
        co_await make_volume(&m_read_only.emplace_back(), each, &spec, nullptr);
        co_await all.emplace_back(&m_read_only.back().value())->open({}, false);
    }
    co_await fetch_together(all);
    for (std::size_t i = 0; i < written && (is_restart || spec.settings.replica.is_sole); ++i) {
        if (is_restart || all[i]->tree()) log(co_await all[i]->describe_start());
    }
}

covey::task<void> job_volumes::share::make_volume(std::optional<mounted_volume>* to, volume_mount how, const job_spec* spec,
                                                  const host_folder* folder) {
    const mounted_volume::logger tell_cause = [&](const std::string& cause) {
        set_waiting("the volume " + how.name + ": " + cause);
        log("waits for the volume " + how.name + ": " + cause);
    };
    set_waiting("the volume " + how.name);
    const storage_site site = co_await locate_patiently(how.name, !how.is_read_only(), tell_cause);
    if (site.daemon == 0) throw_failure(failure_code::not_found, "there is no volume " + how.name, "`peerd volume list` lists them");
    record_store& records = m_owner.m_jobs.records();
    const bool is_own = site.daemon == records.id();

    mounted_volume::surroundings around;
    around.source = "the volume " + how.name + (is_own ? "" : " from daemon " + site.name);
    set_waiting(around.source);
    around.log = m_writer->log;
    if (folder != nullptr) around.log = [&all = m_owner.m_folders, folder](const std::string& line) { all.log(*folder, line); };
    around.find_pins = [&records, name = how.name] { return records.self().run(read_volume_pins(&records, name)); };
    if (!m_is_alone) {
        around.is_own_work = [&records](const volumes::volume_store& volume, std::set<std::string> paths) {
            return records.self().run(volumes::are_last_changed_by(&volume, std::move(paths), volume.writer().by));
        };
    }
    if (is_own && m_owner.m_storage.is_directory()) around.storage_directory = m_owner.m_storage.location();
    if (m_writer->owner != owner_in(how.name)) around.guest = m_writer->owner.empty() ? cluster_owner : m_writer->owner;
    around.token = m_token;

    volumes::volume_writer writer{.by = m_writer->author};
    if (m_writer->is_spread && m_result->token != 0) writer = {journal_name(*spec), m_token, m_writer->author};
    volumes::volume_store store = m_owner.open_volume(site, how.name, std::move(writer));
    to->emplace(std::move(how), std::move(store), std::move(around));
}

void job_volumes::share::start(const std::shared_ptr<hosted_job>& processes) {
    m_result->processes = processes;
    m_result->source = weak_from_this();
    note_commit({}, steady_ms());
    m_owner.add_result(m_result);
    m_has_started = true;
    m_tasks.spawn(run(shared_from_this()));
    if (const std::lock_guard lock(m_state_mutex); !m_end_cause.empty()) m_owner.m_host.end(*processes, true, true);
}

std::vector<std::string> job_volumes::share::take_log_lines() {
    const std::lock_guard lock(m_state_mutex);
    return std::exchange(m_lines, {});
}

covey::task<std::string> job_volumes::share::finish() {
    const std::shared_ptr<hosted_job> processes = m_result->processes.lock();
    if (processes && processes->has_succeeded()) m_may_commit_last = true;
    m_has_ended.set();
    co_await m_result->is_done.wait();
    co_return m_result->failure;
}

job_roots job_volumes::share::roots() const {
    const std::shared_ptr<hosted_job> processes = m_result->processes.lock();
    return processes ? processes->roots() : job_roots{.is_ending = true};
}

void job_volumes::share::log(std::string line) {
    {
        const std::lock_guard lock(m_state_mutex);
        if (m_early_log) return m_early_log(line);
        m_lines.push_back(std::move(line));
    }
    if (!m_has_started) return;
    if (const std::shared_ptr<hosted_job> processes = m_result->processes.lock()) processes->changed().set();
}

void job_volumes::share::end_for(const std::string& cause) {
    {
        const std::lock_guard lock(m_state_mutex);
        m_end_cause = cause;
    }
    log(cause);
    const std::shared_ptr<hosted_job> processes = m_has_started ? m_result->processes.lock() : nullptr;
    if (processes) m_owner.m_host.end(*processes, true, true);
}

void job_volumes::share::warn(const std::string& line) {
    log("warning: " + line);
    const std::lock_guard lock(m_state_mutex);
    m_state.warning = line;
}

void job_volumes::share::set_waiting(std::string what) {
    const std::lock_guard lock(m_state_mutex);
    m_state.waits_for = std::move(what);
}

volume_state job_volumes::share::state() const {
    const std::lock_guard lock(m_state_mutex);
    volume_state now = m_state;
    now.pauses = m_writer->pauses;
    now.paused_us = m_writer->paused_us;
    now.commit_age_ms = (steady_ms() - m_committed_at).count();
    return now;
}

covey::task<void> job_volumes::mount(const job_spec& spec, const job_order& order, launch_options& launch, covey::scope& tasks) {
    if (spec.settings.volumes.empty()) co_return;
    const auto added = std::make_shared<share>(*this, tasks, spec, order, launch.token);
    launch.companion = added;
    {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_shares, [](const auto& each) { return each.expired(); });
        m_shares.push_back(added);
    }
    std::optional<no_room> shortage;
    std::exception_ptr of_storage;
    std::string cause;
    try {
        co_await added->mount(spec, launch);
    } catch (const no_room& e) {
        shortage.emplace(e);
    } catch (const covey::storage::storage_error& e) {
        if (m_storage.is_directory() || is_replica_id(spec.id)) throw;
        of_storage = std::current_exception();
        cause = e.what();
    }
    if (shortage) co_await refuse_start(spec, *shortage);
    if (!of_storage) co_return;
    // A bucket may be down for a while. The cause is taken for a lasting one if it comes again although the bucket answers.
    const covey::storage::store bucket(m_storage.backend());
    bool is_lasting = spec.settings.progress.refusals.has_value();
    try {
        if (is_lasting) co_await bucket.get("storage-id");
    } catch (const covey::storage::storage_error&) {
        is_lasting = false;
    }
    if (is_lasting) std::rethrow_exception(of_storage);
    throw host_fault(cause);
}

std::shared_ptr<common_namespaces> job_volumes::namespaces_of(const std::string& user) {
    const std::lock_guard lock(m_mutex);
    std::shared_ptr<common_namespaces> found = m_namespaces[user].lock();
    if (!found) m_namespaces[user] = found = std::make_shared<common_namespaces>();
    return found;
}

std::vector<std::shared_ptr<job_volumes::share>> job_volumes::shares() const {
    std::vector<std::shared_ptr<share>> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& each : m_shares) {
        if (std::shared_ptr<share> held = each.lock()) all.push_back(std::move(held));
    }
    return all;
}

std::vector<volume_state> job_volumes::states() const {
    std::vector<volume_state> all;
    for (const auto& each : results()) {
        if (!each->is_done.is_set() || steady_ms() - each->done_at > 1h) continue;
        if (!each->failure.empty() || !each->last_state.warning.empty()) all.push_back(each->last_state);
    }
    for (const auto& each : shares()) {
        if (!each->is_done()) all.push_back(each->state());
    }
    return all;
}

std::vector<volume_state> tell_volume_states(covey::context& ctx) {
    const caller who = require_submitter(ctx);
    std::vector<volume_state> all = state_service<job_volumes>().states();
    std::erase_if(all, [&who](const volume_state& each) { return !who.owns(each.job); });
    for (volume_state& each : all) each.job = who.shown(each.job);
    return all;
}

void job_volumes::add_result(std::shared_ptr<result> added) {
    const std::lock_guard lock(m_mutex);
    for (auto at = m_results.begin(); at != m_results.end();) {
        const bool has_news = (*at)->is_done.is_set() && (!(*at)->failure.empty() || !(*at)->last_state.warning.empty());
        at = (*at)->is_done.is_set() && (!has_news || m_results.size() > max_kept_results) ? m_results.erase(at) : std::next(at);
    }
    m_results.push_back(std::move(added));
}

std::list<std::shared_ptr<job_volumes::result>> job_volumes::results() const {
    const std::lock_guard lock(m_mutex);
    return m_results;
}

covey::task<std::string> job_volumes::finish_workers(std::string job, std::uint64_t token) {
    const auto all = results();
    std::string failure;
    for (const auto& each : all) {
        if (each->job != job || each->token != token) continue;
        if (const std::shared_ptr<hosted_job> processes = each->processes.lock()) m_host.end(*processes, false, true);
        co_await each->is_done.wait();
        if (failure.empty()) failure = each->failure;
    }
    co_return failure;
}

covey::task<std::string> job_volumes::take_step(std::string job, std::uint64_t token, std::uint64_t boot, rank_commit_step step) {
    if (boot != m_jobs.records().boot()) co_return "it has restarted";
    if (step == rank_commit_step::await_end) co_return co_await finish_workers(std::move(job), token);
    const auto all = results();
    for (const auto& each : all) {
        const std::shared_ptr<share> source = each->source.lock();
        if (source && each->job == job && each->token == token) co_return co_await source->take_step(step);
    }
    co_return std::string();  // its ranks have not started, or have ended
}

covey::task<void> job_volumes::trim_cache() {
    close_output_volumes();
    co_await covey::blocking([this] {
        m_cache.trim();
        m_kept.trim();
    });
    co_await recover({});
    co_await apply_retentions();
}

covey::task<void> job_volumes::close() {
    for (const auto& each : results()) co_await each->is_done.wait();
}

}  // namespace peerd

template struct covey::expose<peerd::tell_volume_states>;

#include <peerd/apps/app_host.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/remote/workspace.hpp>

#include <covey/call/expose.hpp>
#include <covey/core/endpoint.hpp>
#include <covey/peer.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <atomic>
#include <cstdio>

namespace peerd {

namespace {

constexpr std::size_t max_apps = 256;

std::string app_key(const std::string& name) {
    check_record_name(name);
    return std::string(apps_prefix) + name;
}

std::vector<std::string> files_of_builds(const std::vector<app_build>& builds) {
    std::vector<std::string> hashes;
    for (const app_build& each : builds) {
        hashes.push_back(each.program);
        hashes.insert(hashes.end(), each.blobs.begin(), each.blobs.end());
    }
    return hashes;
}

program app_program(const app_build& build, const std::vector<std::string>& secrets, std::uint16_t port) {
    constexpr std::string_view placeholder = "{port}";
    program what;
    what.argv = build.argv;
    for (std::string& each : what.argv) {
        for (std::size_t at = each.find(placeholder); at != std::string::npos; at = each.find(placeholder))
            each.replace(at, placeholder.size(), std::to_string(port));
    }
    what.environment = without_own_variables();
    what.environment.insert(what.environment.end(), build.environment.begin(), build.environment.end());
    what.environment.insert(what.environment.end(), secrets.begin(), secrets.end());
    what.environment.push_back("PORT=" + std::to_string(port));
    return what;
}

covey::task<void> deliver_app_secrets(const secret_store& store, std::vector<std::string> names,
                                      std::promise<std::vector<std::string>> result) {
    try {
        std::vector<std::string> variables = co_await store.reveal(names);
        result.set_value(std::move(variables));
    } catch (const std::exception& e) {
        result.set_exception(std::make_exception_ptr(std::runtime_error(e.what())));
    } catch (const covey::stopped&) {
        result.set_exception(std::make_exception_ptr(std::runtime_error("this machine's peerd is shutting down")));
    }
}

/// The workspace is made once for each build, so that a start after idleness costs only the exec.
covey::task<app_launch> prepare_app_launch(job_files& files, const secret_store& store, covey::scope& tasks, std::string name,
                                           app_build build) {
    const std::vector<std::string> hashes = files_of_builds({build});
    co_await files.fetch(hashes);
    co_await store.reveal(build.secrets);  // to fail early; each start reads them again
    const auto open = [&] { return std::make_shared<const workspace>(files.store(), build.program); };
    const std::shared_ptr<const workspace> folder = co_await covey::blocking(open);
    app_launch launch;
    launch.make_program = [build, folder](std::uint16_t port, const std::vector<std::string>& secrets) {
        program what = app_program(build, secrets, port);
        folder->apply(what);
        return what;
    };
    if (!build.secrets.empty()) {
        launch.read_secrets = [&store, &tasks, names = build.secrets] {
            std::promise<std::vector<std::string>> result;
            std::future<std::vector<std::string>> secrets = result.get_future();
            tasks.spawn(deliver_app_secrets(store, names, std::move(result)));
            return secrets;
        };
    }
    launch.app = {std::move(name), build.argv.at(0), build.by};
    launch.idle_limit = std::chrono::seconds(build.idle_s);
    launch.ready_limit = std::chrono::seconds(build.ready_limit_s);
    co_return launch;
}

/// Replaces the record of that version. A write whose outcome is unknown, as after a change of leader, is read back and repeated.
covey::task<void> store_app(record_store& records, std::string key, std::uint64_t version, app_record app) {
    constexpr int max_attempts = 10;
    const std::string value = encode_app(app);
    const std::string pins = pinned_files_prefix + key;
    for (int i = 0; i < max_attempts; ++i) {
        const record pinned = co_await records.get(pins);
        record_request request;
        request.writes.push_back({key, version, value});
        request.writes.push_back({pins, pinned.version, pin_list(files_of_builds(app.builds))});
        const record_result result = co_await records.execute(request);
        if (result.status == record_status::done) co_return;
        const record stored = co_await records.get(key);
        if (stored.value == value) co_return;
        if (stored.version != version) throw std::runtime_error("the app was changed on another machine meanwhile; see peerd app list");
    }
    throw std::runtime_error("the record store did not confirm the change; see peerd app list");
}

}  // namespace

/// The records are authoritative. Thread-safe.
class app_host {
public:
    app_host(job_files& files, const secret_store& secrets, covey::scope& tasks) : m_files(files), m_secrets(secrets), m_tasks(tasks) {}

    covey::task<void> run() {
        for (unsigned tick = 0; !m_is_closed; ++tick) {
            // Another daemon removes an app's record if it cannot reach this one.
            if (m_is_stale.exchange(false) || (tick % 30 == 0 && !all().empty())) co_await reconcile();
            co_await covey::schedule_after(std::chrono::seconds(1));
        }
    }

    void close_all() {
        m_is_closed = true;
        for (const auto& each : all()) each.second.server->close();
    }

    void wait_for_all() {
        for (const auto& each : all()) each.second.server->wait();
        const std::lock_guard lock(m_mutex);
        m_apps.clear();
    }

    /// Nothing as `build` rolls back.
    covey::task<app_record> roll(std::string name, std::string listen, std::optional<app_build> build, bool allow_unauthenticated) {
        const covey::async_mutex::guard turn = co_await m_changing.lock();
        m_is_stale = true;  // in case this fails halfway
        const std::string key = app_key(name);
        const record stored = co_await m_files.records().get(key);
        app_record app = next_record(stored, std::move(listen), std::move(build), allow_unauthenticated);
        const std::vector<std::string> new_files = files_of_builds({app.builds.front()});
        const app_launch launch = co_await prepare_app_launch(m_files, m_secrets, m_tasks, name, app.builds.front());
        co_await m_files.replicate(new_files);

        const std::shared_ptr<app_server> server = open(name, app.listen);
        app.listen = server->address();
        const auto try_out = [&] { server->prepare(launch); };
        std::exception_ptr failure;
        try {
            co_await covey::blocking(try_out);
        } catch (const std::exception&) {
            failure = std::current_exception();
        }
        if (failure && stored.version == 0) co_await close(name);
        if (failure) std::rethrow_exception(failure);

        co_await store_app(m_files.records(), key, stored.version, app);
        server->promote();
        set_build(name, app.builds.front().number);
        co_return app;
    }

    covey::task<bool> remove(std::string name) {
        const covey::async_mutex::guard turn = co_await m_changing.lock();
        m_is_stale = true;
        record_changes changes;
        changes[app_key(name)] = std::nullopt;
        changes[pinned_files_prefix + app_key(name)] = std::nullopt;
        const bool has_existed = co_await overwrite_records(m_files.records(), changes);
        co_await close(name);
        co_return has_existed;
    }

    std::shared_ptr<app_server> find(const std::string& name) const {
        const std::lock_guard lock(m_mutex);
        const auto found = m_apps.find(name);
        if (found != m_apps.end()) return found->second.server;
        const auto failure = m_reported.find(name);
        throw std::runtime_error("its daemon does not serve " + name + (failure != m_reported.end() ? ": " + failure->second : " yet"));
    }

private:
    struct served_app {
        std::shared_ptr<app_server> server;
        std::uint64_t build = 0;
    };

    app_record next_record(const record& stored, std::string listen, std::optional<app_build> build, bool allow_unauthenticated) const {
        const record_store& store = m_files.records();
        app_record app;
        if (stored.version != 0) app = decode_app(stored.value);
        if (stored.version != 0 && (app.daemon != store.id() || (!listen.empty() && listen != app.listen)))
            throw std::runtime_error("the app is at " + app.listen + " on " + app.machine + "; to move it, use peerd app remove first");
        if (!build) {
            if (app.builds.size() < 2) throw std::runtime_error("the app has no previous build");
            std::swap(app.builds[0], app.builds[1]);
            return app;
        }
        if (build->argv.empty() || build->ready_limit_s == 0) throw std::runtime_error("an app needs a program and a ready limit");
        if (app.listen.empty()) app.listen = listen.empty() ? "127.0.0.1:0" : std::move(listen);
        const bool has_token = std::find(build->secrets.begin(), build->secrets.end(), "COVEY_HTTP_TOKEN") != build->secrets.end();
        if (!covey::endpoint::parse(app.listen).is_loopback() && !has_token && !allow_unauthenticated)
            throw std::runtime_error("other machines can reach " + app.listen +
                                     "; add --secret COVEY_HTTP_TOKEN, or --allow-unauthenticated");
        app.daemon = store.id();
        for (const covey::member& each : store.daemons()) {
            if (daemon_id_of(each) == app.daemon) app.machine = each.name();
        }
        build->number = 1;
        for (const app_build& each : app.builds) build->number = std::max(build->number, each.number + 1);
        app.builds.insert(app.builds.begin(), std::move(*build));
        if (app.builds.size() > 2) app.builds.pop_back();
        return app;
    }

    covey::task<void> reconcile() {
        const covey::async_mutex::guard turn = co_await m_changing.lock();
        for (const auto& each : all()) each.second.server->discard();
        const std::string prefix(apps_prefix);
        record_map records;
        try {
            records = co_await m_files.records().list(prefix);
        } catch (const std::exception&) {
            m_is_stale = true;  // running apps need no quorum
            co_return;
        }
        const std::map<std::string, served_app> served = all();
        for (const auto& each : served) {
            if (!records.contains(prefix + each.first)) co_await close(each.first);
        }
        for (const auto& each : records) {
            const std::string name = each.first.substr(prefix.size());
            try {
                co_await restore(name, each.second.value);
                const std::lock_guard lock(m_mutex);
                m_reported.erase(name);
            } catch (const std::exception& e) {
                m_is_stale = true;
                const std::lock_guard lock(m_mutex);
                if (std::exchange(m_reported[name], e.what()) != e.what()) std::fprintf(stderr, "app %s: %s\n", name.c_str(), e.what());
            }
        }
    }

    covey::task<void> restore(std::string name, std::string value) {
        const app_record app = decode_app(value);
        const served_app served = all()[name];
        const bool is_here = app.daemon == m_files.records().id();
        if (served.server && (!is_here || served.server->address() != app.listen)) co_await close(name);
        if (!is_here || all()[name].build == app.builds.front().number) co_return;
        const std::shared_ptr<app_server> server = open(name, app.listen);  // clients queue up meanwhile
        try {
            const app_launch launch = co_await prepare_app_launch(m_files, m_secrets, m_tasks, name, app.builds.front());
            server->restore(launch);
        } catch (const std::exception& e) {
            server->refuse(e.what());
            throw;
        }
        set_build(name, app.builds.front().number);
    }

    std::shared_ptr<app_server> open(const std::string& name, const std::string& listen) {
        const std::lock_guard lock(m_mutex);
        if (m_is_closed) throw std::runtime_error("this machine's peerd is shutting down");
        const auto found = m_apps.find(name);
        if (found != m_apps.end() && found->second.server->address() == listen) return found->second.server;
        if (found != m_apps.end()) m_apps.erase(found);  // its record was never written, or was removed elsewhere
        if (m_apps.size() >= max_apps) throw std::runtime_error("this daemon has 256 apps already; remove some");
        return m_apps.emplace(name, served_app{std::make_shared<app_server>(listen), 0}).first->second.server;
    }

    covey::task<void> close(std::string name) {
        const auto wait_for_end = [&] {
            std::unique_lock lock(m_mutex);
            const auto ending = m_apps.extract(name);
            lock.unlock();
        };
        co_await covey::blocking(wait_for_end);
    }

    void set_build(const std::string& name, std::uint64_t build) {
        const std::lock_guard lock(m_mutex);
        if (const auto found = m_apps.find(name); found != m_apps.end()) found->second.build = build;
    }

    std::map<std::string, served_app> all() const {
        const std::lock_guard lock(m_mutex);
        return m_apps;
    }

    job_files& m_files;
    const secret_store& m_secrets;
    covey::scope& m_tasks;
    covey::async_mutex m_changing;
    std::atomic<bool> m_is_stale{true};
    std::atomic<bool> m_is_closed{false};
    mutable std::mutex m_mutex;  // guards what follows
    std::map<std::string, served_app> m_apps;
    std::map<std::string, std::string> m_reported;  // the last failure of each app
};

std::shared_ptr<app_host> make_app_host(job_files& files, const secret_store& secrets, covey::scope& tasks) {
    return std::make_shared<app_host>(files, secrets, tasks);
}

covey::task<void> serve_apps(app_host& apps) { return apps.run(); }

void close_apps(app_host& apps) { apps.close_all(); }

void wait_for_apps(app_host& apps) { apps.wait_for_all(); }

covey::task<app_record> deploy_app(covey::context& ctx, std::string name, std::string listen, app_build build, bool allow_unauthenticated) {
    return for_deployer<app_host>(ctx).roll(std::move(name), std::move(listen), std::move(build), allow_unauthenticated);
}

covey::task<app_record> roll_back_app(covey::context& ctx, std::string name) {
    return for_deployer<app_host>(ctx).roll(std::move(name), "", std::nullopt, false);
}

covey::task<bool> remove_app(covey::context& ctx, std::string name) { return for_deployer<app_host>(ctx).remove(std::move(name)); }

covey::task<std::map<std::string, app_record>> list_apps(covey::context& ctx) {
    const std::string prefix(apps_prefix);
    const record_map records = co_await for_deployer<record_store>(ctx).list(prefix);
    std::map<std::string, app_record> apps;
    for (const auto& each : records) {
        app_record& app = apps[each.first.substr(prefix.size())] = decode_app(each.second.value);
        for (app_build& build : app.builds) {
            build.argv.resize(1);
            build.environment.clear();
        }
    }
    co_return apps;
}

app_status tell_app_status(covey::context& ctx, const std::string& name) { return for_deployer<app_host>(ctx).find(name)->status(); }

std::string tell_app_log(covey::context& ctx, const std::string& name) { return for_deployer<app_host>(ctx).find(name)->log(); }

}  // namespace peerd

template struct covey::expose<peerd::deploy_app>;
template struct covey::expose<peerd::roll_back_app>;
template struct covey::expose<peerd::remove_app>;
template struct covey::expose<peerd::list_apps>;
template struct covey::expose<peerd::tell_app_status>;
template struct covey::expose<peerd::tell_app_log>;

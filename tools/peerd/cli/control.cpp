// `peerd control`: the client for programs in other languages. client/README.md has the protocol.
#include <peerd/access/function_service.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/cli/logins.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/client/events.hpp>
#include <peerd/client/forwarding.hpp>
#include <peerd/client/running_volumes.hpp>
#include <peerd/client/secrets.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/util/files.hpp>

#include <array>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <future>
#include <mutex>
#include <set>
#include <thread>

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

namespace peerd {

namespace {

bool is_still_good(observer& looking, const mesh_options& wanted) try {
    const auto identity = [](const mesh_options& of) { return std::tie(of.address, of.key_file, of.certificates.certificate, of.cluster); };
    const auto is_known = [&looking](const covey::member& each) { return !each.is_live() || looking.self().find(each.id()); };
    return identity(looking.options()) == identity(wanted) && std::ranges::all_of(looking.view().members, is_known);
} catch (const covey::error&) {
    return false;
}

}  // namespace

/// One caller's requests, which come in turn, and what lasts between them.
class control_session {
public:
    /// Takes over standard input and output. `find_mesh` reads the current login.
    explicit control_session(std::function<mesh_options()> find_mesh);

    /// Ends the process when the input ends, or at once when the output's reader has gone.
    [[noreturn]] void serve();

    /// Returns the connection of the last request if that is still good, and otherwise a new one.
    const std::shared_ptr<observer>& connection();
    observer& looking() { return *connection(); }
    void send(const nlohmann::json& message) const;
    /// The app is removed when the session ends. Throws if it is ending. Thread-safe, as is the next.
    void hold_app(const std::string& name);
    void release_app(const std::string& name);

private:
    std::optional<std::string> next_line();
    nlohmann::json answer(const std::string& line);
    void remove_held_apps();
    [[noreturn]] void end();

    const std::function<mesh_options()> m_find_mesh;
    const descriptor m_input, m_output;
    std::string m_unread;
    std::shared_ptr<observer> m_connection;
    bool m_is_connection_checked = false;  // for this request
    std::atomic<bool> m_is_busy{false}, m_is_ending{false};
    std::mutex m_ending;  // the thread that ends the process keeps it
    std::mutex m_mutex;   // guards the rest
    std::set<std::string> m_held_apps;
    mesh_options m_mesh;  // while it holds apps, no other login replaces it
};

/// A failure with further fields.
struct detailed_failure {
    failure_report failure;
    nlohmann::json details;
};

namespace operations {
namespace {

using nlohmann::json;

/// Bytes that are no UTF-8 come as {"hex": "..."}.
std::string bytes_in(const json& value) {
    if (!value.is_object()) return value.get<std::string>();
    const std::string_view digits = value.at("hex").get_ref<const std::string&>();
    std::string bytes;
    for (std::size_t at = 0; at < digits.size(); at += 2) {
        const std::optional<std::uint64_t> byte = covey::util::from_hex(digits.substr(at, 2));
        if (!byte || at + 1 == digits.size()) throw_misuse("\"hex\" takes pairs of hexadecimal digits");
        bytes += static_cast<char>(*byte);
    }
    return bytes;
}

std::string text_in(const json& value) {
    std::string text = bytes_in(value);
    if (text.find('\0') != std::string::npos) throw_misuse("names, paths and arguments cannot have a null byte");
    return text;
}

std::string optional_text(const json& request, const char* key) { return request.contains(key) ? text_in(request[key]) : ""; }

template <class Check>
std::string name_in(const json& request, Check check) {
    std::string name = text_in(request.at("name"));
    if (const std::string fault = check_by(check)(name); !fault.empty()) throw_misuse(fault);
    return name;
}

std::optional<double> timeout_in(const json& request) {
    return request.contains("timeout") ? std::optional(request["timeout"].get<double>()) : std::nullopt;
}

std::int64_t max_age_in(const json& request) {
    return static_cast<std::int64_t>(1000 * std::clamp(request.value("max_age", 0.0), 0.0, 1e9));
}

/// The commands' own declarations convert and check the options, so that both take the same.
void read_options(CLI::App& syntax, const json& options) try {
    std::vector<std::string> words;
    for (const auto& [key, value] : options.get_ref<const json::object_t&>()) {
        const std::string name = "--" + key;
        if (syntax.get_option_no_throw(name) == nullptr) throw_misuse("unknown option " + name);
        for (const json& each : value.is_array() ? value : json::array({value})) {
            if (each.is_boolean()) {
                if (each.get<bool>()) words.push_back(name + "=true");
            } else if (const std::string text = each.is_number() ? each.dump() : text_in(each); text.empty()) {
                words.insert(words.end(), {name, text});
            } else {
                words.push_back((name + "=").append(text));
            }
        }
    }
    std::ranges::reverse(words);
    syntax.prefix_command(false)->parse(words);
} catch (const CLI::ParseError& e) {
    throw_misuse(e.what());
}

template <class Request>
Request read_request(const json& given) {
    Request request;
    CLI::App syntax;
    add_request_options(syntax, request);
    read_options(syntax, given.at("options"));
    request.argv = words_of_program(syntax);
    if (syntax.count("--use-entrypoint") == 0 && !given.at("command").empty()) request.argv.clear();
    for (const json& each : given.at("command")) request.argv.push_back(text_in(each));
    if (request.argv.empty() || request.argv[0].empty()) throw_misuse("no program to run");
    request.job.given = given_options(syntax);
    if constexpr (std::is_same_v<Request, client::schedule_request>) request.job.replaces = true;  // a script states all options
    return request;
}

json outcome_json(const client::commit_outcome& done) { return {{"versions", done.versions}, {"losses", result_json(done.losses)}}; }

json event_json(const client::state_event& event) {
    return {{"event", event.is_app ? "app" : "job"},
            {"name", event.name},
            {"state", event.state},
            {"reason", event.reason},
            {event.is_app ? "build" : "token", event.generation}};
}

json events(control_session& session, const json& request) {
    client::follow_events(session.looking(), {optional_text(request, "job"), optional_text(request, "app")}, timeout_in(request),
                          [&session](const client::state_event& each) {
                              session.send(event_json(each));
                              return true;
                          });
    return nullptr;
}

// ---- Jobs

json job_submit(control_session& session, const json& request) {
    const auto job = read_request<client::job_request>(request);
    if (!request.value("dry_run", false)) return result_json(client::submit(session.looking(), job));
    return {{"sent", sent_json(client::check(session.looking(), job))}};
}

json job_wait(control_session& session, const json& request) {
    const std::map<std::string, job_phase> phases{
        {"queued", job_phase::queued}, {"running", job_phase::running}, {"ended", job_phase::succeeded}};
    const auto phase = phases.find(request.value("state", "ended"));
    if (phase == phases.end()) throw_misuse("the state to wait for is queued, running or ended");
    return result_json(client::await_job(session.looking(), name_in(request, check_job_id), phase->second, timeout_in(request)));
}

json job_logs(control_session& session, const json& request) { return client::read_log(session.looking(), name_in(request, check_job_id)); }

json job_stop(control_session& session, const json& request) {
    return client::stop(session.looking(), name_in(request, check_job_id)).machines;
}

template <volume_action Then>
json job_commit(control_session& session, const json& request) {
    const job_record job = client::require_job(session.looking(), name_in(request, check_job_id));
    return outcome_json(client::running_volumes(session.looking(), job).commit(Then));
}

// ---- Apps

/// Throws the first failure, with what has become of each app.
json results_of(const std::vector<client::app_outcome>& outcomes) {
    constexpr std::array fates{"unchanged", "deployed", "rolled_back", "removed"};
    json results = json::array(), details = json::array();
    std::optional<failure_report> first;
    for (const client::app_outcome& each : outcomes) {
        details.push_back({{"state", fates.at(static_cast<std::size_t>(each.state))}});
        if (each.failure) details.back()["error"] = result_json(*each.failure);
        if (each.result) results.push_back(result_json(*each.result));
        if (each.sent) results.push_back(json{{"sent", sent_json(*each.sent)}});
        if (!each.result && !first) first = each.failure;
    }
    if (first) throw detailed_failure{*first, details};
    return results;
}

json app_deploy(control_session& session, const json& request) {
    std::vector<app_options> all;
    for (const json& each : request.at("apps")) {
        try {
            all.emplace_back(read_request<app_options>(each)).interpreter = optional_text(each, "interpreter");
        } catch (const start_failure&) {
            std::vector<client::app_outcome> outcomes(request["apps"].size());
            outcomes.at(all.size()).failure = current_failure();
            return results_of(outcomes);
        }
    }
    client::roll_hook before_roll;
    if (request.value("temporary", false)) before_roll = [&session](const std::string& name) { session.hold_app(name); };
    return results_of(client::deploy_all(session.looking(), std::move(all), before_roll, request.value("dry_run", false)));
}

json app_list(control_session& session, const json&) { return result_json(client::view_apps(session.looking())); }

json app_wait(control_session& session, const json& request) {
    constexpr std::array<std::string_view, 7> states{"absent", "idle", "starting", "running", "unhealthy", "failed", "down"};
    const std::string state = text_in(request.at("state"));
    if (std::ranges::count(states, state) == 0) throw_misuse("an app has no state " + state);
    json last;
    client::follow_events(session.looking(), {{}, name_in(request, check_record_name)}, timeout_in(request),
                          [&](const client::state_event& each) {
                              last = event_json(each);
                              return each.state != state;
                          });
    return last;
}

json app_logs(control_session& session, const json& request) {
    return client::read_app_log(session.looking(), name_in(request, check_record_name));
}

/// The apps end side by side. One that is gone already has no losses.
json app_remove(control_session& session, const json& request) {
    constexpr std::size_t max_parallel = 8;
    observer& looking = session.looking();
    find_state_daemon(looking);  // the first use of a connection is not thread-safe
    const auto remove = [&](const std::string& name) {
        data_losses losses;
        try {
            losses = client::delete_app(looking, name, max_age_in(request), 3600);
        } catch (const request_error& e) {
            if (e.code() != failure_code::not_found) throw;
        }
        session.release_app(name);
        return losses;
    };
    std::vector<std::future<data_losses>> removals;
    for (const json& each : request.at("names")) {
        if (removals.size() >= max_parallel) removals[removals.size() - max_parallel].wait();
        removals.push_back(std::async(std::launch::async, remove, text_in(each)));
    }
    std::vector<data_losses> losses(removals.size());
    std::exception_ptr failure;
    for (std::size_t i = 0; i < removals.size(); ++i) {
        try {
            losses[i] = removals[i].get();
        } catch (...) {
            if (!failure) failure = std::current_exception();
        }
    }
    json all = json::array();
    for (std::size_t i = 0; i < losses.size(); ++i) {
        if (failure) print_losses("app " + text_in(request.at("names").at(i)), losses[i]);  // a failure has no result
        all.push_back(result_json(losses[i]));
    }
    if (failure) std::rethrow_exception(failure);
    return all;
}

template <volume_action Then>
json app_commit(control_session& session, const json& request) {
    const std::string name = name_in(request, check_record_name);
    const app_directory mesh(session.looking());
    return outcome_json(client::running_volumes(mesh.looking, name, mesh.app(name), max_age_in(request)).commit(Then));
}

json app_forward(control_session& session, const json& request) {
    auto finder = std::make_unique<channel_finder>(session.looking(), name_in(request, check_record_name), std::nullopt, true);
    finder->find();
    descriptor listener = bind_socket(covey::endpoint::v4(127, 0, 0, 1, 0), SOCK_STREAM);
    std::string address = to_string(local_endpoint(listener));
    std::thread([connection = session.connection(), found = std::move(finder), port = std::move(listener)]() mutable {
        try {
            client::forward_port(*connection, *found, std::move(port), 0);
        } catch (const std::exception&) {
            // The port refuses connections from now on, so the caller asks for another.
        }
    }).detach();
    return address;
}

/// Returns the answers of all daemons, or else the first that is not null. One that is silent gives none.
json function_ask(control_session& session, const json& request) {
    const std::string name = name_in(request, check_record_name), text = text_in(request.at("request"));
    json answers = json::array();
    for (const covey::member& daemon : state_daemons(session.looking())) {
        if (daemon.state() != covey::member_state::alive) continue;
        try {
            json answer = json::parse(ask_daemon(session.looking(), daemon.id(), std::chrono::seconds(5), ask_about_function, name, text));
            if (!answer.is_null()) answers.push_back(std::move(answer));
        } catch (const covey::error&) {
            // The caller turns to a replica.
        }
        if (!answers.empty() && !request.value("all", false)) break;
    }
    return answers;
}

// ---- Schedules and secrets

json schedule_add(control_session& session, const json& request) {
    const auto schedule = read_request<client::schedule_request>(request);
    if (!request.value("dry_run", false)) return client::store_schedule(session.looking(), schedule).next;
    return {{"sent", sent_json(client::check(session.looking(), schedule))}};
}

json schedule_list(control_session& session, const json&) { return result_json(client::all_schedules(session.looking())); }

json schedule_remove(control_session& session, const json& request) {
    client::delete_schedule(session.looking(), name_in(request, check_record_name));
    return nullptr;
}

json secret_set(control_session& session, const json& request) {
    return client::store_secret(session.looking(), name_in(request, check_secret_name), bytes_in(request.at("value")));
}

json secret_list(control_session& session, const json&) { return client::secret_names(session.looking()); }

json secret_remove(control_session& session, const json& request) {
    client::delete_secret(session.looking(), name_in(request, check_secret_name));
    return nullptr;
}

json secret_functions_key(control_session& session, const json&) { return client::functions_key(session.looking()); }

// ---- Volumes

json volume_list(control_session& session, const json&) {
    storage_client storage(session.looking());
    const std::vector<client::volume_summary> all = client::list_volumes(storage);
    storage.require_whole_list();
    return result_json(all);
}

client::file_count get_to_path(storage_client& storage, const storage_options& options) { return client::get_files(storage, options); }

/// Copies one file's bytes, without its mode.
client::file_count read_to_path(storage_client& storage, const storage_options& options) {
    const auto close_file = [](std::FILE* open) { std::fclose(open); };
    const std::unique_ptr<std::FILE, decltype(close_file)> file(std::fopen(options.local.c_str(), "wxe"), close_file);
    if (!file) volumes::throw_file_error("create", options.local);
    client::file_count done = client::get_files(storage, options, file.get());
    if (std::fflush(file.get()) != 0 || std::ferror(file.get()) != 0) volumes::throw_file_error("write", options.local);
    return done;
}

template <auto Request>
json on_volume(control_session& session, const json& request) {
    storage_options options;
    options.name = name_in(request, volume_folder);
    options.item = optional_text(request, "path");
    options.local = optional_text(request, "local");
    options.overwrites = request.value("force", false);
    storage_client storage(session.looking());
    return result_json(Request(storage, options));
}

struct operation {
    std::string_view name;
    std::string_view fields;  ///< that it may have, each between spaces
    json (*run)(control_session&, const json&);
};

constexpr auto table = std::to_array<operation>({
    {"events", " job app timeout ", events},
    {"job.submit", " options command dry_run ", job_submit},
    {"job.wait", " name state timeout ", job_wait},
    {"job.logs", " name ", job_logs},
    {"job.stop", " name ", job_stop},
    {"job.commit", " name ", job_commit<volume_action::inspect>},
    {"job.reload", " name ", job_commit<volume_action::update>},
    {"app.deploy", " apps dry_run temporary ", app_deploy},
    {"app.list", "", app_list},
    {"app.wait", " name state timeout ", app_wait},
    {"app.logs", " name ", app_logs},
    {"app.remove", " names max_age ", app_remove},
    {"app.commit", " name max_age ", app_commit<volume_action::inspect>},
    {"app.refresh", " name max_age ", app_commit<volume_action::refresh>},
    {"app.reload", " name max_age ", app_commit<volume_action::reload>},
    {"app.update", " name max_age ", app_commit<volume_action::update>},
    {"app.forward", " name ", app_forward},
    {"function.ask", " name request all ", function_ask},
    {"schedule.add", " options command dry_run ", schedule_add},
    {"schedule.list", "", schedule_list},
    {"schedule.remove", " name ", schedule_remove},
    {"secret.set", " name value ", secret_set},
    {"secret.list", "", secret_list},
    {"secret.remove", " name ", secret_remove},
    {"secret.functions_key", "", secret_functions_key},
    {"volume.list", "", volume_list},
    {"volume.files", " name path ", on_volume<client::list_files>},
    {"volume.put", " name path local ", on_volume<client::put_files>},
    {"volume.get", " name path local force ", on_volume<get_to_path>},
    {"volume.read", " name path local ", on_volume<read_to_path>},
    {"volume.remove", " name path ", on_volume<client::remove_files>},
});

}  // namespace
}  // namespace operations

/// Returns the result. Throws as the client does, or a detailed_failure.
static nlohmann::json run_operation(control_session& session, const nlohmann::json& request) {
    const std::string name = request.at("op").get<std::string>();
    const auto* const found = std::ranges::find(operations::table, name, &operations::operation::name);
    if (found == operations::table.end())
        throw_failure(failure_code::too_old, "this peerd has no operation " + name, "use the peerd of the package's release");
    // A field that is ignored, such as "dry_run", could do harm.
    for (const auto& each : request.items()) {
        if (each.key() != "op" && found->fields.find(" " + each.key() + " ") == std::string_view::npos)
            throw_misuse(name + " has no field " + each.key());
    }
    return found->run(session, request);
}

control_session::control_session(std::function<mesh_options()> find_mesh)
    : m_find_mesh(std::move(find_mesh)),
      m_input(fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3)),
      m_output(fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 3)) {
    // The tools that build images inherit these, and would inherit a signal that is ignored.
    const descriptor nothing(open("/dev/null", O_RDONLY | O_CLOEXEC));
    if (!m_input || !m_output || dup2(nothing.get(), STDIN_FILENO) < 0 || dup2(STDERR_FILENO, STDOUT_FILENO) < 0)
        throw std::system_error(errno, std::generic_category(), "cannot take over standard input and output");
    std::signal(SIGPIPE, [](int) {});
}

const std::shared_ptr<observer>& control_session::connection() {
    if (std::exchange(m_is_connection_checked, true) && m_connection) return m_connection;
    mesh_options mesh = m_find_mesh();
    {
        const std::lock_guard lock(m_mutex);
        if (m_held_apps.empty() || mesh.certificates.certificate == m_mesh.certificates.certificate) m_mesh = mesh;
        mesh = m_mesh;
    }
    if (!m_connection || !is_still_good(*m_connection, mesh))
        m_connection = std::make_shared<observer>(mesh, "peerd-control", following_members());
    return m_connection;
}

void control_session::send(const nlohmann::json& message) const {
    const std::string line = json_line(message);
    static_cast<void>(covey::util::write_all(m_output.get(), covey::as_bytes_view(line)));  // `serve` notices that the reader has gone
}

void control_session::hold_app(const std::string& name) {
    const std::lock_guard lock(m_mutex);
    if (m_is_ending) throw_failure(failure_code::conflict, "the caller has gone");
    m_held_apps.insert(name);
}

void control_session::release_app(const std::string& name) {
    const std::lock_guard lock(m_mutex);
    m_held_apps.erase(name);
}

/// An idle session gives up its connection, so that it costs the daemons nothing.
std::optional<std::string> control_session::next_line() {
    constexpr std::size_t max_request_bytes = std::size_t{64} << 20;
    constexpr int max_idle_ms = 5000;
    std::string piece(std::size_t{1} << 16, '\0');
    std::size_t stop = m_unread.find('\n');
    while (stop == std::string::npos) {
        pollfd input{m_input.get(), POLLIN, 0};
        const int ready = poll(&input, 1, m_connection ? max_idle_ms : -1);
        if (ready == 0) m_connection.reset();
        if (ready <= 0) continue;
        const ssize_t count = read(m_input.get(), piece.data(), piece.size());
        const std::size_t searched = m_unread.size();
        if (searched > max_request_bytes) tell_user("a request has more than 64 MiB");
        if (count <= 0 || searched > max_request_bytes) return std::nullopt;
        stop = m_unread.append(piece, 0, static_cast<std::size_t>(count)).find('\n', searched);
    }
    std::string line = m_unread.substr(0, stop);
    m_unread.erase(0, stop + 1);
    return line;
}

nlohmann::json control_session::answer(const std::string& line) try {
    m_is_connection_checked = false;
    // The parser's own message would quote the line, which may have a secret.
    const nlohmann::json request = nlohmann::json::parse(line, nullptr, false);
    if (!request.is_object()) throw_misuse("a request is a JSON object on one line");
    nlohmann::json result = run_operation(*this, request);
    return {{"result", std::move(result)}};
} catch (const detailed_failure& e) {
    return {{"error", result_json(e.failure)}, {"details", e.details}};
} catch (const nlohmann::json::exception& e) {
    return {{"error", result_json(failure_report{failure_code::bad_argument, e.what(), {}, e.what()})}};
} catch (...) {
    return {{"error", result_json(current_failure())}};
}

void control_session::serve() {
    std::thread([this] {
        pollfd output{m_output.get(), 0, 0};
        while (poll(&output, 1, -1) <= 0) {}
        end();
    }).detach();
    while (const std::optional<std::string> line = next_line()) {
        m_is_busy = true;
        const nlohmann::json reply = answer(*line);
        m_is_busy = false;
        send(reply);
    }
    end();
}

/// A roll in progress may be recorded after a removal, and fails with the next one.
void control_session::remove_held_apps() {
    std::unique_lock lock(m_mutex);
    m_is_ending = true;
    const std::set<std::string> names = m_held_apps;
    mesh_options mesh = m_mesh;
    lock.unlock();
    if (names.empty()) return;
    if (const mesh_options now = m_find_mesh(); now.certificates.certificate == mesh.certificates.certificate) mesh = now;
    observer own(mesh, "peerd-control");
    for (const auto is_late = timer_for(60);; std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
        const bool is_last = !m_is_busy || is_late();
        for (const std::string& each : names) {
            try {
                print_losses("app " + each, client::delete_app(own, each));
            } catch (const std::exception&) {
                const failure_report why = current_failure();
                if (is_last && why.code != failure_code::not_found)
                    std::fprintf(stderr, "peerd: warning: cannot remove the app %s: %s\n", each.c_str(), why.message.c_str());
            }
        }
        if (is_last) return;
    }
}

void control_session::end() {
    m_ending.lock();
    int code = worked;
    try {
        remove_held_apps();
    } catch (const std::exception&) {
        print_failure(current_failure(), false);
        code = failed;
    }
    if (m_is_busy && getsid(0) == getpid()) kill(0, SIGTERM);  // with the tools that it has started
    _exit(code);
}

void add_control(command_line& line) {
    const auto run = [](const mesh_options& given, const CLI::App& parsed) -> int {
        control_session([&] {
            mesh_options mesh = given;
            use_login(mesh, parsed.count("--address") != 0, parsed.count("--cluster") != 0);
            return mesh;
        }).serve();
    };
    auto [command, options] = line.add<mesh_options>("control", "Answer the requests of the Python package, as lines of JSON", run);
    add_mesh_options(command, options);
    command.parse_complete_callback([] {});  // each request reads the login
}

}  // namespace peerd

#include <peerd/cli/control.hpp>

#include <peerd/cli/command_line.hpp>
#include <peerd/cli/json_results.hpp>
#include <peerd/cli/logins.hpp>

#include <covey/util/files.hpp>

#include <csignal>
#include <cstdio>
#include <thread>

#include <fcntl.h>
#include <poll.h>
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

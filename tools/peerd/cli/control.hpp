// `peerd control`: the client for programs in other languages. client/README.md has the protocol.
#pragma once

#include <peerd/client/requests.hpp>

#include <nlohmann/json.hpp>

#include <atomic>
#include <mutex>
#include <set>

namespace peerd {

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

/// Returns the result. Throws as the client does, or a detailed_failure.
nlohmann::json run_operation(control_session& session, const nlohmann::json& request);

}  // namespace peerd

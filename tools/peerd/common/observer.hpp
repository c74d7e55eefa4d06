// A peer that only looks: how peerd's commands talk to a mesh.
#pragma once

#include <peerd/common/options.hpp>

#include <covey/peer.hpp>

#include <memory>
#include <string>
#include <vector>

namespace peerd {

/// The key, certificates, and the name and protocol number of the cluster.
void set_trust(covey::peer_config& config, const mesh_options& options);

/// Returns "ADDRESS:0" with the address of this machine that packets to "host:port" come from. Sends nothing. Throws covey::error.
std::string address_toward(const std::string& host_and_port);

/// What another peer's function threw, or went wrong on the way to it, without the names of types.
std::string words_of(const std::exception& e);

/// The `settings` of an observer that must reach members which join after it. It hears of them only by comparing tables.
inline std::vector<std::string> following_members() { return {"push_pull_interval=500ms"}; }

/// Joins the mesh of the member at `options.address` without becoming one, until it is destroyed. Logs nothing of its own.
class observer {
public:
    /// `settings`: of the membership, "name=value". Throws covey::error, errc::unreachable when there is no way to that address, or as covey::peer does.
    observer(const mesh_options& options, const char* name, std::vector<std::string> settings = {});
    ~observer();

    covey::peer& self() noexcept;
    const mesh_options& options() const noexcept { return m_options; }
    /// Calls a remote function, and waits for its result.
    template <class... Args>
    auto call(Args&&... args) {
        return self().run(self().remote(std::forward<Args>(args)...));
    }
    /// The members that the other side knows, once it has told; none of them is this observer. Throws
    /// covey::error, errc::unreachable when it does not answer within some seconds.
    std::vector<covey::member> members();
    /// What the peer at `options.address` sees. Throws as `members`.
    covey::mesh::view view();
    /// Waits until this observer has heard of that member, for calls go to members only. Throws covey::errc::timed_out after some seconds.
    void wait_for(covey::peer_id id);

private:
    struct state;
    mesh_options m_options;
    std::unique_ptr<state> m_state;
};

}  // namespace peerd

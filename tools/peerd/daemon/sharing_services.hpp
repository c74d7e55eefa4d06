// The services of a daemon that concern several people: the audit log, accounts, invitations and the confinement of users' jobs.
#pragma once

#include <peerd/access/accounts.hpp>
#include <peerd/access/invitations.hpp>
#include <peerd/apps/app_service.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/daemon/daemon.hpp>
#include <peerd/hosting/confinement.hpp>
#include <peerd/storage/storage_access.hpp>

namespace peerd {

/// Without certificates there is only the audit log. Make it before the peer, which it must outlive.
class sharing_services {
public:
    /// Adds the label of the authority. Throws std::runtime_error.
    sharing_services(const up_options& options, record_store& records, own_storage& storage, job_host& host, covey::peer_config& config);

    audit_log& audit() noexcept { return m_audit; }
    void attach(covey::service_host& services);
    void start(covey::peer& self);
    /// Call it periodically if there are certificates.
    covey::task<void> refresh() { return m_accounts.value().refresh(false); }
    bool confines() const { return m_confinement && m_confinement->obstacle().empty(); }

    /// Launch steps that do nothing unless the job is a user's. The second follows all that set the user's variables. @{
    covey::task<void> admit(const job_spec& spec, std::uint32_t count, launch_options& launch) const;
    covey::task<void> add_user_folders(const job_spec& spec, const app_service& apps, launch_options& launch) const;
    /// @}

private:
    const up_options& m_options;
    record_store& m_records;
    own_storage& m_storage;
    audit_log m_audit;
    std::optional<account_service> m_accounts;
    std::optional<job_confinement> m_confinement;
    std::optional<issuer> m_issuer;
};

}  // namespace peerd

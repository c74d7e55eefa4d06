#include <peerd/daemon/sharing_services.hpp>

#include <peerd/common/services.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/storage/user_storage.hpp>

#include <covey/sched/blocking.hpp>

#include <cstdio>
#include <filesystem>
#include <fstream>

namespace peerd {

sharing_services::sharing_services(const up_options& options, record_store& records, own_storage& storage, job_host& host,
                                   covey::peer_config& config)
    : m_options(options), m_records(records), m_storage(storage), m_audit(options.state.directory) {
    const covey::net::certificate_files& files = options.mesh.certificates;
    if (files.empty()) return;
    const std::string own = covey::net::certificate::load(files)->name().name;
    std::map<std::string, std::string> founders;
    if (!options.authority_key_file.empty()) {
        covey::net::authority::load(files.authority, options.authority_key_file);
        config.add_label(std::string(authority_label) + "=yes");
        founders[own] = "peer";
        std::string administrator;
        if (std::ifstream(std::filesystem::path(options.authority_key_file).replace_filename(first_administrator_file)) >> administrator)
            founders[administrator] = "deploy";
    }
    m_accounts.emplace(records, options.state.directory, own, std::move(founders));
    m_confinement.emplace(
        job_confinement::setup{{options.state.directory, host.programs().directory(), storage.location(), options.mesh.key_file,
                                files.private_key, options.secrets_key_file, options.authority_key_file, options.scaling.config_file},
                               options.shared_paths,
                               options.writable_paths});
    if (!confines() && !options.refuses_jobs)
        std::fprintf(stderr, "peerd: warning: this daemon takes no jobs of users, because it cannot isolate them: %s\n",
                     m_confinement->obstacle().c_str());
}

void sharing_services::attach(covey::service_host& services) {
    provide(services, m_audit);
    if (m_accounts) m_accounts->attach(services);
}

void sharing_services::start(covey::peer& self) {
    if (m_accounts && m_confinement) provide(self.services(), *m_accounts, *m_confinement);
    if (m_options.authority_key_file.empty()) return;
    mesh_options mesh = m_options.mesh;
    mesh.address = to_string(self.address());
    provide(self.services(),
            m_issuer.emplace(issuer::setup{mesh, m_options.authority_key_file, m_options.secrets_key_file, m_storage.given()}));
}

covey::task<void> sharing_services::admit(const job_spec& spec, std::uint32_t count, launch_options& launch) const {
    const std::string user = owner_in(spec.id);
    if (user.empty()) co_return;
    if (!m_confinement) throw host_fault("this daemon has no certificate, so it takes no jobs of users");
    check_user_name(user);
    co_await require_shares(m_records, spec);
    const auto confine = [&] { m_confinement->apply(launch, user, count); };
    co_await covey::blocking(confine);
}

/// The folders that these variables name are mounted, so the user must not choose them.
covey::task<void> sharing_services::add_user_folders(const job_spec& spec, const app_service& apps, launch_options& launch) const {
    const std::string user = owner_in(spec.id);
    if (user.empty()) co_return;
    const auto add = [&] {
        const std::string storage = make_user_storage(m_storage, user, launch.other_user), addresses = apps.addresses_file_of(user);
        launch.variables.insert(launch.variables.end(), {"COVEY_JOB_STORAGE=" + storage, "COVEY_APPS_FILE=" + addresses});
    };
    co_await covey::blocking(add);
}

}  // namespace peerd

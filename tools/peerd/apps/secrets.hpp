// Values that are stored encrypted, and become environment variables of the jobs and apps that name them.
#pragma once

#include <peerd/hosting/job_host.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/net/key.hpp>

namespace peerd {

/// Thread-safe. All members throw std::runtime_error.
class secret_store {
public:
    /// `key_file` may be empty.
    secret_store(record_store& records, const std::string& key_file);

    const std::vector<covey::net::cluster_key>& keys() const;
    /// Returns an absolute path, or an empty text.
    const std::string& key_file() const noexcept { return m_key_file; }
    /// Returns the value of a secret among these records.
    std::string open(const std::string& name, const record_map& sealed) const;
    /// Returns "NAME=value" for each name. That of token_secret is its first token.
    covey::task<std::vector<std::string>> reveal(std::vector<std::string> names) const;
    /// Returns why this daemon cannot decrypt some secrets, or an empty text.
    covey::task<std::string> find_fault() const;
    /// A launch step that gives a job its secrets. Throws host_fault if another daemon may have the key.
    covey::task<void> add_to_job(const job_spec& spec, launch_options& launch) const;

private:
    record_store& m_records;
    std::vector<covey::net::cluster_key> m_keys;
    std::string m_key_file;
};

// ---- Remote functions. They need the deploy role, or are limited to a user's own.

covey::task<std::vector<std::string>> list_secrets(covey::context& ctx);
covey::task<void> set_secret(covey::context& ctx, std::string name, std::string value);
/// Returns texts such as "app NAME".
covey::task<std::vector<std::string>> list_secret_users(covey::context& ctx, std::string name);
covey::task<std::string> tell_secrets_key_path(covey::context& ctx);
covey::task<bool> remove_secret(covey::context& ctx, std::string name);
/// Returns the caller's own functions_key_secret, which it makes if there is none. No other secret's value is ever returned.
covey::task<std::string> tell_functions_key(covey::context& ctx);

}  // namespace peerd

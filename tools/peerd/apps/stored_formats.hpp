// The values of secrets, schedules and apps in the record store. Each begins with a line such as "covey-app 1".
#pragma once

#include <peerd/apps/cron.hpp>
#include <peerd/records/records.hpp>

#include <covey/net/key.hpp>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

inline constexpr std::string_view apps_prefix = "app/";
inline constexpr std::string_view schedules_prefix = "schedule/";

// Decoding throws std::runtime_error for damage and for a newer version.

inline constexpr std::size_t max_secret_bytes = std::size_t{64} << 10;
/// Throws std::runtime_error unless the name can be that of an environment variable.
void check_secret_name(const std::string& name);
/// Encrypts with AES-256-GCM. The result opens only under the same name.
std::string seal_secret(const covey::net::cluster_key& key, const std::string& name, std::string_view value);
std::string open_secret(const std::vector<covey::net::cluster_key>& keys, const std::string& name, std::string_view sealed);

struct schedule_record {
    schedule_rule rule;
    schedule_progress progress;
    std::string job;  ///< as `encode_job` writes it
};
std::string encode_schedule(const schedule_record& schedule);
schedule_record decode_schedule(std::string_view value);

struct app_build {
    std::uint64_t number = 0;  ///< counts the app's deployments from 1
    std::string program;       ///< the hash of its bundle
    std::vector<std::string> blobs;
    std::vector<std::string> argv;
    std::vector<std::string> environment;
    std::vector<std::string> secrets;  ///< names
    std::uint32_t idle_s = 300;        ///< 0: it always runs
    std::uint32_t ready_limit_s = 60;
    std::string by;
};

struct app_record {
    daemon_id daemon = 0;
    std::string machine;            ///< the daemon's name
    std::string listen;             ///< "HOST:PORT"
    std::vector<app_build> builds;  ///< the current one, then the previous one if there is any
};
std::string encode_app(const app_record& app);
app_record decode_app(std::string_view value);

}  // namespace peerd

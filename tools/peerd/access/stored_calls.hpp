// The spawned calls of a function that has no running replica.
#pragma once

#include <peerd/records/record_store.hpp>
#include <peerd/storage/storage_access.hpp>

#include <covey/task/scope.hpp>

#include <nlohmann/json.hpp>

namespace peerd {

/// "verb", and the fields that it takes.
using function_request = std::map<std::string, std::string>;

/// Thread-safe.
class stored_calls {
public:
    /// Of a request or an answer.
    static constexpr std::size_t max_bytes = std::size_t{8} << 20;

    stored_calls(own_storage& storage, record_store& records, std::string addresses_file, covey::scope& tasks)
        : m_storage(storage), m_records(records), m_addresses_file(std::move(addresses_file)), m_tasks(tasks) {}

    /// Returns why other daemons may not see this one's storage, or an empty text.
    covey::task<std::string> find_unshared_storage();
    /// Returns null if only a replica can answer. That includes a user's app on S3, whose jobs lack the daemon's credentials.
    covey::task<nlohmann::json> use(std::string app, const function_request* request);

private:
    covey::task<nlohmann::json> spawn(std::string app, covey::storage::store blobs, const function_request* request);
    covey::task<void> wake(std::string app, std::string token);
    covey::task<std::vector<std::string>> gateways_of(std::string app) const;

    own_storage& m_storage;
    record_store& m_records;
    const std::string m_addresses_file;
    covey::scope& m_tasks;
    std::mutex m_mutex;                           // guards the next
    std::map<std::string, std::size_t> m_waking;  // the apps that wait for a replica, with the number of calls stored meanwhile
};

}  // namespace peerd

// The untyped part of a workflow: decides what is replayed, runs the remainder, and records it.
#pragma once

#include <covey/call/options.hpp>
#include <covey/durable/detail/step_failures.hpp>
#include <covey/durable/options.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

namespace covey {
class semaphore;
}

namespace covey::durable::detail {

class journal;

/// Runs one attempt on encoded arguments, and returns the encoded result.
using step_call = task<std::string> (*)(const call_options& options, std::string key, unsigned attempt, const std::string& arguments);

/// A step or a map.
class step_request {
public:
    step_request(std::string_view step_name, const step_options& given, std::uint64_t function_hash, step_call how);
    call_options for_call() const;

    std::string name;
    step_options options;
    std::uint64_t function;
    step_call call;
    std::vector<std::string> inputs;  ///< the encoded arguments of each call
    std::string_view names;           ///< of the fields and enumerators in its signature
    /// Returns the encoding that equal arguments share. Null: they have only one.
    std::string (*canonical)(std::string_view input) = nullptr;
};

/// Thread-safe. It must outlive its tasks.
class steps {
public:
    explicit steps(std::shared_ptr<journal> log, bool retries_failures = false);

    task<std::string> step(step_request request);
    task<std::vector<std::string>> map(step_request request);
    task<void> sleep(std::string name, duration length);

    /// Lets the next run try a step again whose last failure has ended this one.
    task<void> retract_failure(std::string name);

    /// Throws `suspended` if any step has.
    void check_not_suspended();

private:
    class reservation;
    struct map_run;

    std::optional<std::string> find(const std::string& key);
    task<void> record(std::string key, std::string value);
    /// Returns what follows the fingerprint in a recorded value. Throws `suspended` if the fingerprint differs.
    std::optional<std::string> replay(const std::string& name, const std::string& fingerprint);
    /// Returns the fingerprint to replay or record the request with. Throws `suspended` if a field or enumerator has moved.
    std::string identify(char kind, const step_request& request);
    void note_names(const step_request& request, bool is_recorded);
    [[noreturn]] void suspend(std::string why);
    /// Throws step_failed if an earlier run went on after this use of the name had failed.
    void replay_failure(const std::string& name);
    void note_failure(const step_request& request, const std::exception& failure);
    /// Makes the failures of other steps durable, before a step has any effect.
    task<void> record_failures();
    task<std::vector<std::string>> run_map(const step_request* what, std::string fingerprint);
    task<std::string> execute(const step_request* request, std::optional<std::size_t> index, semaphore* calls);
    task<void> run_lane(map_run* run);

    const std::shared_ptr<journal> m_journal;
    std::mutex m_mutex;  // guards the members below
    std::unordered_set<std::string> m_names;
    std::string m_suspension;
    step_failures m_failures;
    std::uint64_t m_failures_ticket = 0;  // while recorded failures may not be durable
};

}  // namespace covey::durable::detail

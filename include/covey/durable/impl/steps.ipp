#include <covey/call/map.hpp>
#include <covey/call/service_host.hpp>
#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/names.hpp>
#include <covey/durable/detail/step_records.hpp>
#include <covey/durable/detail/steps.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>
#include <covey/task/on.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/backoff.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <atomic>
#include <utility>

namespace covey::durable::detail {
namespace {

/// Results of a map that may wait for a commit while further calls run.
constexpr std::size_t commit_window = 2048;

std::string fingerprint_of(char kind, std::uint64_t function, std::string_view arguments) {
    return kind + sortable(function) + sha256(as_bytes_view(arguments)).substr(0, fingerprint_end - function_end);
}

std::string fingerprint_of(char kind, std::uint64_t function, const std::vector<std::string>& inputs) {
    if (kind == step_kind) return fingerprint_of(kind, function, inputs.front());
    byte_buffer all;
    for (const std::string& input : inputs) byte_writer(all).text(input);
    return fingerprint_of(kind, function, as_text(all));
}

const char* difference(std::string_view recorded, std::string_view now) {
    if (recorded.substr(0, 1) != now.substr(0, 1)) return "as another kind of step";
    if (recorded.substr(0, function_end) != now.substr(0, function_end)) return "with another function, signature or version";
    return "with other arguments";
}

/// Names have no control characters, so these cannot collide with one.
std::string item_key(const std::string& name, std::size_t index) { return name + '\0' + sortable(index); }
/// Many steps have the same names of fields, so a step holds only their hash. @{
std::string names_hash_key(const std::string& name) { return name + '\1'; }
std::string names_text_key(const std::string& hash) { return '\2' + hash; }
/// @}

std::string result_of(std::string outcome) {
    if (!outcome.starts_with(succeeded)) throw step_failed(outcome.erase(0, 1));
    return std::move(outcome.erase(0, 1));
}

class permit {
public:
    explicit permit(semaphore* from) noexcept : m_from(from) {}
    permit(const permit&) = delete;
    permit& operator=(const permit&) = delete;
    ~permit() {  // NOLINT(bugprone-exception-escape): it returns what was acquired
        if (m_from != nullptr) m_from->release();
    }

private:
    semaphore* m_from;
};

}  // namespace

step_request::step_request(std::string_view step_name, const step_options& given, std::uint64_t function_hash, step_call how)
    : name(step_name), options(given), function(hash_combine(function_hash, given.version)), call(how) {}

call_options step_request::for_call() const {
    return {.deadline = options.timeout,
            .gpus = options.gpus,
            .cores = options.cores,
            .memory_mib = options.memory_mib,
            .resources = options.resources,
            .where = options.where};
}

/// Keeps a name from being used twice in one run. The name becomes free again unless the step has finished.
class steps::reservation {
public:
    reservation(steps& owner, const std::string& name) : m_owner(&owner), m_name(name) {
        if (name.empty() || name.size() > 1000 || util::has_control(name)) {
            throw error(errc::bad_argument, "invalid step name: use 1 to 1000 bytes without control characters");
        }
        const std::lock_guard lock(owner.m_mutex);
        if (!owner.m_names.insert(name).second) {
            throw error(errc::bad_argument, "the step name \"" + name + "\" is used twice: in a loop, add the index to the name");
        }
    }
    reservation(const reservation&) = delete;
    reservation& operator=(const reservation&) = delete;
    ~reservation() {
        if (m_owner == nullptr) return;
        const std::lock_guard lock(m_owner->m_mutex);
        m_owner->m_names.erase(m_name);
    }
    void keep() noexcept { m_owner = nullptr; }

private:
    steps* m_owner;
    const std::string& m_name;
};

struct steps::map_run {
    map_run(const step_request& of, std::size_t concurrent_calls) : request(of), results(of.inputs.size()), calls(concurrent_calls) {}

    const step_request& request;
    std::vector<std::string> results;
    std::vector<std::size_t> missing;
    std::atomic<std::size_t> next{0};
    semaphore calls;
};

steps::steps(std::shared_ptr<journal> log, bool retries_failures) : m_journal(std::move(log)), m_failures(retries_failures) {}

void steps::check_not_suspended() {
    const std::lock_guard lock(m_mutex);
    if (!m_suspension.empty()) throw suspended(m_suspension);
}

std::optional<std::string> steps::find(const std::string& key) {
    check_not_suspended();
    std::optional<std::string> value;
    m_journal->access([&](const table& contents) {
        if (const std::string* const found = contents.find(key)) value = *found;
    });
    return value;
}

task<void> steps::record(std::string key, std::string value) {
    return m_journal->commit(m_journal->access([&](table& contents) { contents.put(key, std::move(value)); }));
}

std::optional<std::string> steps::replay(const std::string& name, const std::string& fingerprint) {
    std::optional<std::string> value = find(name);
    if (!value) return std::nullopt;
    if (value->starts_with(fingerprint)) return std::move(value->erase(0, fingerprint.size()));
    suspend("the step \"" + name + "\" was recorded in " + m_journal->io().location() + " " + difference(*value, fingerprint) +
            ": restore the program and its arguments, or rename the step to run it again");
}

void steps::suspend(std::string why) {
    const std::lock_guard lock(m_mutex);
    m_suspension = std::move(why);
    throw suspended(m_suspension);
}

/// The names are committed with the step's record or before it. A record without names takes those of this program.
void steps::note_names(const step_request& request, bool is_recorded) {
    if (request.names.empty()) return;
    const std::string key = names_hash_key(request.name);
    const std::optional<std::string> old_hash = is_recorded ? find(key) : std::nullopt;
    const std::string recorded = old_hash ? find(names_text_key(*old_hash)).value_or("") : "";
    if (recorded == request.names) return;
    std::string text;
    try {
        text = reconcile_names(recorded, request.names, "the step \"" + request.name + "\" in " + m_journal->io().location());
    } catch (const suspended& e) {
        suspend(e.what());
    }
    const std::string hash = sha256(as_bytes_view(text)).substr(0, 12);
    m_journal->access([&](table& contents) {
        if (contents.find(names_text_key(hash)) == nullptr) contents.put(names_text_key(hash), text);
        if (old_hash != hash) contents.put(key, hash);
    });
}

std::string steps::identify(char kind, const step_request& request) {
    std::string fingerprint = fingerprint_of(kind, request.function, request.inputs);
    const std::optional<std::string> recorded = find(request.name);
    // Another function suspends the job by itself, and must not leave its names.
    if (!recorded || recorded->starts_with(fingerprint.substr(0, function_end))) note_names(request, recorded.has_value());
    // Earlier versions recorded the arguments as they were encoded.
    if (request.canonical == nullptr || (recorded && recorded->starts_with(fingerprint))) return fingerprint;
    std::vector<std::string> inputs(request.inputs.size());
    std::transform(request.inputs.begin(), request.inputs.end(), inputs.begin(), request.canonical);
    return fingerprint_of(kind, request.function, inputs);
}

void steps::replay_failure(const std::string& name) {
    check_not_suspended();
    std::optional<std::string> message;
    const std::lock_guard lock(m_mutex);
    m_journal->access([&](table& contents) { message = m_failures.replay(contents, name); });
    if (!message) return;
    throw step_failed("replayed, because an earlier run went on after it (rename the step or set `retry_failed_steps` to run it again): " +
                      *message);
}

void steps::note_failure(const step_request& request, const std::exception& failure) {
    const std::lock_guard lock(m_mutex);
    if (!request.options.record_failure) m_failures.add(request.name, failure.what());
}

task<void> steps::record_failures() {
    const task_context& context = co_await get_context();
    if (context.stop.stop_requested()) throw stopped{};  // perhaps by the failure itself, which nothing has caught then
    std::uint64_t ticket = 0;
    {
        const std::lock_guard lock(m_mutex);
        bool has_new = false;
        ticket = m_journal->access([&](table& contents) { has_new = m_failures.record(contents); });
        if (has_new) m_failures_ticket = ticket;
        ticket = m_failures_ticket;
    }
    if (ticket == 0) co_return;
    co_await m_journal->commit(ticket);
    const std::lock_guard lock(m_mutex);
    if (m_failures_ticket == ticket) m_failures_ticket = 0;
}

task<void> steps::retract_failure(std::string name) {
    std::uint64_t ticket = 0;
    {
        const std::lock_guard lock(m_mutex);
        ticket = m_journal->access([&](table& contents) { m_failures.retract(contents, name); });
    }
    co_await m_journal->commit(ticket);
}

/// Returns the outcome to record.
task<std::string> steps::execute(const step_request* request, std::optional<std::size_t> index, semaphore* calls) {
    const step_options& options = request->options;
    const std::string suffix = index ? "/" + std::to_string(*index) : "";
    const std::string key = util::to_hex(sortable(m_journal->id())) + suffix + ":" + request->name;
    if (calls != nullptr) co_await calls->acquire();
    const permit held(calls);
    const call_options call = request->for_call();
    const util::backoff pauses{options.backoff, options.max_backoff};
    for (unsigned attempt = 0;; ++attempt) {
        check_not_suspended();
        m_journal->access([](const table&) {});  // a writer that knows it has been replaced starts nothing more
        try {
            std::string result = co_await request->call(call, key, attempt, request->inputs[index.value_or(0)]);
            co_return std::move(result.insert(0, 1, succeeded));
        } catch (const suspended&) {
            throw;
        } catch (const fenced&) {
            throw;
        } catch (const std::exception& e) {
            if (attempt == options.retries || (options.retry_if != nullptr && !options.retry_if(e))) {
                std::string message = index ? "input " + std::to_string(*index) + " of the step \"" : "the step \"";
                message.append(request->name).append("\" failed in attempt " + std::to_string(attempt + 1) + ": ").append(e.what());
                if (!options.record_failure) std::throw_with_nested(step_failed(message));
                co_return failed + message;
            }
        }
        co_await schedule_after(pauses.at(attempt));
    }
}

task<std::string> steps::step(step_request request) {
    reservation name(*this, request.name);
    replay_failure(request.name);
    const std::string fingerprint = identify(step_kind, request);
    std::optional<std::string> outcome = replay(request.name, fingerprint);
    if (!outcome) {
        co_await record_failures();
        // As control work, so that the result is recorded at once even if other steps hold every worker.
        const auto run = [](steps* self, const step_request* what, std::string prefix) -> task<std::string> {
            std::string result = co_await self->execute(what, std::nullopt, nullptr);
            co_await self->record(what->name, prefix + result);
            co_return result;
        };
        const task_context& context = co_await get_context();
        task<std::string> running = starts_on(context.scheduler->control(), run(this, &request, fingerprint));
        try {
            outcome = co_await std::move(running);
        } catch (const step_failed& failure) {
            note_failure(request, failure);
            throw;
        }
    }
    name.keep();
    co_return result_of(std::move(*outcome));
}

task<void> steps::run_lane(map_run* run) {
    for (std::size_t at = run->next++; at < run->missing.size(); at = run->next++) {
        const std::size_t index = run->missing[at];
        std::string outcome = co_await execute(&run->request, index, &run->calls);
        co_await record(item_key(run->request.name, index), outcome);
        run->results[index] = result_of(std::move(outcome));
    }
}

task<std::vector<std::string>> steps::map(step_request request) {
    reservation name(*this, request.name);
    replay_failure(request.name);
    std::string fingerprint = identify(map_kind, request);
    try {
        std::vector<std::string> results = co_await run_map(&request, std::move(fingerprint));
        name.keep();
        co_return results;
    } catch (const step_failed& failure) {
        note_failure(request, failure);
        throw;
    }
}

task<std::vector<std::string>> steps::run_map(const step_request* what, std::string fingerprint) {
    const step_request& request = *what;
    // The fingerprint is committed with the first result.
    if (!replay(request.name, fingerprint)) m_journal->access([&](table& contents) { contents.put(request.name, fingerprint); });

    const task_context& context = co_await get_context();
    std::size_t calls = request.options.in_flight;
    if (calls == 0) calls = map_options{.deadline = request.options.timeout}.lanes(service_host::of(context).calls());
    map_run run(request, calls);
    for (std::size_t index = 0; index < request.inputs.size(); ++index) {
        if (std::optional<std::string> outcome = find(item_key(request.name, index))) {
            run.results[index] = result_of(std::move(*outcome));
        } else {
            run.missing.push_back(index);
        }
    }

    if (!run.missing.empty()) co_await record_failures();
    // As control work, the lanes keep other peers busy and record results while calls hold every worker here.
    std::vector<task<void>> lanes(std::min(run.missing.size(), std::min(calls, run.missing.size()) + commit_window));
    for (task<void>& lane : lanes) lane = starts_on(context.scheduler->control(), run_lane(&run));
    co_await when_all(std::move(lanes));
    if (request.inputs.empty()) co_await m_journal->commit(m_journal->access([](const table&) {}));
    co_return std::move(run.results);
}

task<void> steps::sleep(std::string name, duration length) {
    reservation reserved(*this, name);
    const auto nanoseconds = static_cast<std::uint64_t>(std::max<duration::rep>(length.count(), 0));
    const std::string fingerprint = fingerprint_of(sleep_kind, 0, sortable(nanoseconds));
    const std::optional<std::string> recorded = replay(name, fingerprint);
    const std::uint64_t end = recorded ? sortable_at(*recorded) : m_journal->io().wall_time() + nanoseconds;
    if (!recorded) {
        co_await record_failures();
        co_await record(name, fingerprint + sortable(end));
    }
    if (end != 0) {  // 0 marks a finished sleep, which a clock that is set back must not repeat
        const std::uint64_t now = m_journal->io().wall_time();
        if (now < end) co_await schedule_after(duration(static_cast<duration::rep>(std::min(end - now, nanoseconds))));
        co_await record(name, fingerprint + sortable(0));
    }
    reserved.keep();
}

}  // namespace covey::durable::detail

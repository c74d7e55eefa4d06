// The side of a trial that runs on a worker.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/place/team.hpp>
#include <covey/storage/store.hpp>
#include <covey/tune/detail/checkpoint_key.hpp>
#include <covey/tune/impl/coordinator.hpp>
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/requests.hpp>
#include <covey/tune/trial.hpp>

#include <algorithm>
#include <cmath>

namespace covey::tune::detail {

alternative alternative_of(std::string text) { return {std::move(text)}; }
alternative alternative_of(double number) { return {format_number(number), true, number}; }

/// One attempt of a trial, on one rank.
class session {
public:
    session(const context& call, team* ranks, assignment what) : m_call(call), m_team(ranks), m_what(std::move(what)) {
        if (ranks != nullptr) m_what.attempt.epoch = ranks->epoch();
    }

    const context& call() const noexcept { return m_call; }
    const assignment& what() const noexcept { return m_what; }
    bool is_first_rank() const noexcept { return m_team == nullptr || m_group.rank() == 0; }

    task<outcome> execute(task<std::vector<double>> function) {
        outcome how;
        try {
            co_await begin();
            how.values = co_await std::move(function);
            if (m_team != nullptr) how.values = co_await agree_on(std::move(how.values));
        } catch (const stopped&) {
            if (m_call.stop_token().stop_requested()) throw;
            how.kind = outcome::type::stopped;
        } catch (...) {
            if (m_storage_failure != nullptr) std::rethrow_exception(m_storage_failure);  // ends the study, and is not the trial's fault
            how.kind = m_is_disconnected ? outcome::type::lost : outcome::type::failed;
            how.error = describe(std::current_exception());
            // A team returns the result of any rank, so a failure has to be thrown. The team restarts after a lost rank.
            if (m_team != nullptr && is_loss(std::current_exception())) throw;
            if (m_team != nullptr) throw basic_error<>(how.error);
        }
        co_return how;
    }

    task<double> suggest(std::string name, distribution range) {
        check_parameter(name, range);
        const auto known = std::find_if(m_known.begin(), m_known.end(), [&name](const parameter& each) { return each.name == name; });
        if (known != m_known.end()) {
            if (known->range != range)
                throw error(errc::bad_argument, "tune: the parameter \"" + name + "\" is defined twice, differently");
            co_return known->value;
        }
        const std::optional<double> value = co_await ask<serve_suggest>(m_what.attempt, name, range);
        if (!value) throw stopped{};
        m_known.push_back({std::move(name), std::move(range), *value});
        co_return *value;
    }

    task<void> report(measurement point, std::optional<state_bytes> state) {
        if (point.step <= m_last_step) {
            throw error(errc::bad_argument, "tune: step " + std::to_string(point.step) + " is negative, or not above the previous step");
        }
        m_last_step = point.step;
        if (std::isinf(point.value)) point.value = std::nan("");
        if (m_team != nullptr) co_await m_group.barrier();  // no rank still reads the checkpoint that this replaces
        std::vector<std::uint8_t> goes_on(1);
        if (is_first_rank()) {
            std::string key;
            if (state) key = co_await watch_storage(save(point, std::move(*state)));
            goes_on[0] = co_await ask<serve_report>(m_what.attempt, point, key);
        }
        if (m_team != nullptr) co_await m_group.broadcast(goes_on);
        if (goes_on[0] == 0) throw stopped{};
    }

    task<void> name_folder(std::string folder) { return ask<serve_folder>(m_what.attempt, std::move(folder)); }

    task<std::optional<state_bytes>> restore() {
        const std::optional<std::string> key = co_await ask<serve_checkpoint>(m_what.attempt);
        if (!key) throw stopped{};
        if (key->empty() || !m_what.checkpoints.empty()) co_return co_await watch_storage(read_state(m_what.checkpoints, *key));
        co_return co_await watch_storage(ask<serve_get>(*key));
    }

private:
    /// Calls a function of requests.hpp. The arguments are copied at once.
    template <auto F, class... Args>
    auto ask(Args&&... args) -> decltype(F(0, std::forward<Args>(args)...)) {
        return watch_link(remote(on(m_what.coordinator, {.idempotent = true}), control_fn<F>(), m_what.run, std::forward<Args>(args)...));
    }

    template <class T>
    task<T> watch_link(task<T> request) {
        try {
            co_return co_await std::move(request);
        } catch (...) {
            m_is_disconnected = m_is_disconnected || is_loss(std::current_exception());
            throw;
        }
    }

    template <class T>
    task<T> watch_storage(task<T> operation) {
        try {
            co_return co_await std::move(operation);
        } catch (...) {
            if (is_storage_outage(std::current_exception())) m_storage_failure = std::current_exception();
            throw;
        }
    }

    task<void> begin() {
        if (!co_await ask<serve_begin>(m_what.attempt, m_call.self() == m_what.coordinator)) throw stopped{};
        if (m_team == nullptr) co_return;
        m_group = co_await covey::detail::join_team_group("trial " + attempt_name(), m_team->size());
    }

    /// Waits until all ranks have returned, and gives each the values of rank 0.
    task<std::vector<double>> agree_on(std::vector<double> values) {
        std::vector<std::size_t> size(1, values.size());
        co_await m_group.barrier();
        co_await m_group.broadcast(size);
        values.resize(size[0]);
        if (!values.empty()) co_await m_group.broadcast(values);
        co_return values;
    }

    /// Returns the new key. No key is used twice, so the previous checkpoint stays intact until the study has switched.
    task<std::string> save(measurement point, state_bytes state) {
        const std::string key = checkpoint_key{m_what.attempt.trial, point}.text(attempt_name());
        if (m_what.checkpoints.empty()) {
            co_await ask<serve_put>(key, std::move(state));
        } else {
            const storage::store to = storage::store::open(m_what.checkpoints);
            co_await to.put(key, std::move(state));
        }
        co_return key;
    }

    std::string attempt_name() const {
        return util::to_hex(hash_combine(hash_combine(m_what.run, m_what.attempt.launch), m_what.attempt.epoch));
    }

    const context& m_call;
    team* m_team;
    assignment m_what;
    cpu_group m_group;
    std::vector<parameter> m_known;
    std::int64_t m_last_step = -1;
    bool m_is_disconnected = false;
    std::exception_ptr m_storage_failure;
};

inline task<std::int64_t> as_integer(task<double> whole) { co_return static_cast<std::int64_t>(co_await std::move(whole)); }

}  // namespace covey::tune::detail

namespace covey::tune {

trial::trial(const context& call, team* ranks, detail::assignment what)
    : m_session(std::make_unique<detail::session>(call, ranks, std::move(what))) {}

trial::~trial() = default;

std::size_t trial::number() const noexcept { return m_session->what().attempt.trial; }
std::uint64_t trial::seed() const noexcept { return hash_combine(mix64(m_session->what().seed), number()); }
const context& trial::call() const noexcept { return m_session->call(); }
bool trial::is_first_rank() const noexcept { return m_session->is_first_rank(); }

task<double> trial::uniform(std::string_view name, double low, double high, double step) {
    return m_session->suggest(std::string(name), {distribution::type::uniform, low, high, {}, step});
}

task<double> trial::log_uniform(std::string_view name, double low, double high) {
    return m_session->suggest(std::string(name), {distribution::type::log_uniform, low, high});
}

task<std::int64_t> trial::integer(std::string_view name, std::int64_t low, std::int64_t high) {
    return detail::as_integer(
        m_session->suggest(std::string(name), {distribution::type::integer, static_cast<double>(low), static_cast<double>(high)}));
}

task<std::int64_t> trial::log_integer(std::string_view name, std::int64_t low, std::int64_t high) {
    return detail::as_integer(
        m_session->suggest(std::string(name), {distribution::type::log_integer, static_cast<double>(low), static_cast<double>(high)}));
}

task<double> trial::choose_index(std::string name, std::vector<alternative> offered) {
    const double last = static_cast<double>(offered.size()) - 1;
    return m_session->suggest(std::move(name), {distribution::type::choice, 0, last, std::move(offered)});
}

task<double> trial::suggest(const std::string& name, const distribution& range) { return m_session->suggest(name, range); }

task<void> trial::name_folder(std::string folder) { return m_session->name_folder(std::move(folder)); }

task<void> trial::report(std::int64_t step, double value) { return m_session->report({step, value}, std::nullopt); }

task<void> trial::commit_bytes(std::int64_t step, double value, detail::state_bytes state) {
    return m_session->report({step, value}, std::move(state));
}

task<std::optional<detail::state_bytes>> trial::restore_bytes() { return m_session->restore(); }

task<detail::outcome> trial::execute(task<std::vector<double>> function) { return m_session->execute(std::move(function)); }

}  // namespace covey::tune

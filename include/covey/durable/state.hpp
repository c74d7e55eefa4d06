// state: a value that survives its process, for actors.
#pragma once

#include <covey/durable/detail/codec.hpp>
#include <covey/durable/detail/names.hpp>
#include <covey/durable/detail/shared_storage.hpp>
#include <covey/durable/options.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace covey::durable {

namespace detail {

class journal;

/// The untyped part of a state.
class cell {
public:
    cell() = default;
    cell(journal_request request, std::uint64_t schema, std::string_view names)
        : m_request(std::move(request)), m_schema(schema), m_names(names) {}

    task<std::optional<std::string>> open();
    task<void> save(const std::string& value) const;

private:
    journal_request m_request;
    std::uint64_t m_schema = 0;
    std::string_view m_names;
    std::shared_ptr<journal> m_journal;
};

}  // namespace detail

/// A value with one writer, such as the state of an actor. Open it in `on_start`, change it, and commit before replying. Opening it again
/// fences the previous instance. Not thread-safe.
template <wire::serializable T>
class state {
public:
    /// A default value that cannot be committed.
    state() = default;

    /// Loads the last committed value, or else `initial`. Throws `suspended` if it was stored as another type, or a field has moved, and
    /// storage::storage_error if the job's peers do not share its directory. @{
    static task<state> open(std::string_view name, const open_options& options, T initial) {
        return load(state(cell_of(name, options), std::move(initial)));
    }
    static task<state> open(std::string_view name, const open_options& options = {}) { return load(state(cell_of(name, options), {})); }
    /// @}

    /// Gives access to the value in memory. @{
    T& operator*() noexcept { return m_value; }
    const T& operator*() const noexcept { return m_value; }
    T* operator->() noexcept { return &m_value; }
    const T* operator->() const noexcept { return &m_value; }
    /// @}

    /// Stores the whole value. Throws `fenced` or storage::storage_error; every later commit then fails too, until it is opened again.
    task<void> commit() const { return m_cell.save(detail::encode(m_value)); }

private:
    state(detail::cell cell, T value) : m_cell(std::move(cell)), m_value(std::move(value)) {}

    static detail::cell cell_of(std::string_view name, const open_options& options) {
        return detail::cell(detail::journal_request(options, detail::folder_of("states", name)), wire::type_schema<T>(),
                            detail::names_of<T>());
    }
    static task<state> load(state result) {
        const std::optional<std::string> stored = co_await result.m_cell.open();
        if (stored) result.m_value = detail::decode<T>(*stored);
        co_return result;
    }

    detail::cell m_cell;
    T m_value{};
};

}  // namespace covey::durable

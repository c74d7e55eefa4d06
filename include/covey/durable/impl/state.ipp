#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>
#include <covey/durable/state.hpp>

namespace covey::durable::detail {
namespace {

constexpr std::string_view state_key = "value", state_names_key = "names";

task<void> save_cell(std::shared_ptr<journal> log, std::string value) {
    if (log == nullptr) throw error(errc::bad_argument, "this state is not open: get one from durable::state<T>::open()");
    const std::uint64_t ticket = log->access([&](table& contents) { contents.put(state_key, std::move(value)); });
    co_await log->commit(ticket);
}

}  // namespace

task<std::optional<std::string>> cell::open() {
    const journal_place place = co_await resolve_shared(&m_request);
    m_journal = co_await journal::open(io_of(place.store), place.options);
    std::optional<std::string> value;
    m_journal->access([&](table& contents) {
        const std::string* const stored = contents.find(state_key);
        if (stored != nullptr && sortable_at(*stored) != m_schema) {
            throw suspended(place.store.location() + " holds another type: restore the type, or use another name");
        }
        if (stored != nullptr) value = stored->substr(sizeof m_schema);
        const std::string* const old_names = contents.find(state_names_key);
        const std::string recorded = old_names != nullptr ? *old_names : "";
        std::string names = reconcile_names(recorded, m_names, place.store.location());
        if (names != recorded) contents.put(state_names_key, std::move(names));  // the next commit includes it
    });
    co_return value;
}

task<void> cell::save(const std::string& value) const { return save_cell(m_journal, sortable(m_schema) + value); }

}  // namespace covey::durable::detail

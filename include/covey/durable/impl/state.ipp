#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>
#include <covey/durable/state.hpp>

namespace covey::durable::detail {
namespace {

constexpr std::string_view state_key = "value";

task<void> save_cell(std::shared_ptr<journal> log, std::string value) {
    if (log == nullptr) throw error(errc::bad_argument, "this state is not open: get one from durable::state<T>::open()");
    const std::uint64_t ticket = log->access([&](table& contents) { contents.put(state_key, std::move(value)); });
    co_await log->commit(ticket);
}

}  // namespace

task<std::optional<std::string>> cell::open() {
    m_journal = co_await journal::open(io_of(m_place.store), m_place.options);
    std::optional<std::string> value;
    m_journal->access([&](const table& contents) {
        const std::string* const stored = contents.find(state_key);
        if (stored == nullptr) return;
        if (sortable_at(*stored) != m_schema) {
            throw suspended(m_place.store.location() + " holds another type: restore the type, or use another name");
        }
        value = stored->substr(sizeof m_schema);
    });
    co_return value;
}

task<void> cell::save(const std::string& value) const { return save_cell(m_journal, sortable(m_schema) + value); }

}  // namespace covey::durable::detail

#include <covey/durable/detail/step_failures.hpp>
#include <covey/durable/detail/support.hpp>

namespace covey::durable::detail {
namespace {

/// Its value is the number of failed uses, and the last message.
std::string failures_key(const std::string& name) { return name + '\3'; }

}  // namespace

std::optional<std::string> step_failures::replay(table& contents, const std::string& name) {
    m_pending.erase(name);
    const std::string* const recorded = contents.find(failures_key(name));
    if (recorded == nullptr) return std::nullopt;
    std::uint64_t& count = m_failed[name].count;
    if (count >= sortable_at(*recorded)) return std::nullopt;
    if (m_retries) {
        contents.erase(failures_key(name));
        return std::nullopt;
    }
    ++count;
    return recorded->substr(sizeof count);
}

void step_failures::add(const std::string& name, std::string message) {
    history& past = m_failed[name];
    ++past.count;
    past.message = std::move(message);
    m_pending.insert(name);
}

bool step_failures::record(table& contents) {
    const std::set<std::string> names = std::exchange(m_pending, {});
    for (const std::string& name : names) {
        history& past = m_failed[name];
        contents.put(failures_key(name), sortable(past.count) + std::exchange(past.message, {}));
    }
    return !names.empty();
}

void step_failures::retract(table& contents, const std::string& name) {
    m_pending.erase(name);
    const std::string* const recorded = contents.find(failures_key(name));
    const std::uint64_t count = m_failed[name].count;
    if (recorded != nullptr && count != 0 && count == sortable_at(*recorded))
        contents.put(failures_key(name), sortable(count - 1) + recorded->substr(sizeof count));
}

}  // namespace covey::durable::detail

#include <covey/durable/detail/table.hpp>

#include <cstdint>

namespace covey::durable::detail {
namespace {

enum class change : std::uint8_t { put = 1, erase = 2 };

void write_put(byte_buffer& to, std::string_view key, std::string_view value) {
    byte_writer out(to);
    out.number(change::put);
    out.text(key);
    out.text(value);
}

}  // namespace

const std::string* table::find(std::string_view key) const {
    const auto found = m_entries.find(key);
    return found == m_entries.end() ? nullptr : &found->second;
}

const table::entry* table::first(std::string_view prefix, std::string_view after) const {
    const auto found = after.empty() ? m_entries.lower_bound(prefix) : m_entries.upper_bound(after);
    return found != m_entries.end() && found->first.starts_with(prefix) ? &*found : nullptr;
}

void table::put(std::string_view key, std::string value) {
    write_put(m_changes, key, value);
    m_entries.insert_or_assign(std::string(key), std::move(value));
}

void table::erase(std::string_view key) {
    const auto found = m_entries.find(key);
    if (found == m_entries.end()) return;
    byte_writer out(m_changes);
    out.number(change::erase);
    out.text(key);
    m_entries.erase(found);
}

void table::write_all(byte_buffer& out) const {
    for (const auto& [key, value] : m_entries) write_put(out, key, value);
}

void table::replay(bytes_view changes) {
    for (byte_reader in(changes); !in.empty();) {
        const auto kind = in.number<change>();
        std::string key(in.text(in.left()));
        if (kind == change::put) {
            m_entries.insert_or_assign(std::move(key), std::string(in.text(in.left())));
        } else if (kind == change::erase) {
            m_entries.erase(key);
        } else {
            throw error(errc::bad_message, "it has an unknown kind of change");
        }
    }
}

}  // namespace covey::durable::detail

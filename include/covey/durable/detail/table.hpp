// table: the contents of a journal, in memory.
#pragma once

#include <covey/core/bytes.hpp>

#include <map>
#include <string>
#include <string_view>
#include <utility>

namespace covey::durable::detail {

/// An ordered map of bytes that logs its changes. Not thread-safe.
class table {
public:
    using entry = std::pair<const std::string, std::string>;

    /// Returns null if the key is absent. The result is valid until that key changes.
    const std::string* find(std::string_view key) const;
    /// Returns the first entry that begins with `prefix` and, if `after` is given, follows that key. Null: there is none.
    const entry* first(std::string_view prefix, std::string_view after = {}) const;

    void put(std::string_view key, std::string value);
    void erase(std::string_view key);

    /// Returns the encoded changes since the last call.
    byte_buffer take_changes() noexcept { return std::move(m_changes); }
    /// Appends the changes that rebuild this table from an empty one.
    void write_all(byte_buffer& out) const;
    /// Applies encoded changes without logging them. Throws errc::bad_message.
    void replay(bytes_view changes);

private:
    std::map<std::string, std::string, std::less<>> m_entries;
    byte_buffer m_changes;
};

}  // namespace covey::durable::detail

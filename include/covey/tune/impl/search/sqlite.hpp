// A thin wrapper of SQLite's connections and prepared statements.
#pragma once

#include <covey/tune/error.hpp>

#include <sqlite3.h>

#include <concepts>
#include <cstdint>
#include <filesystem>
#include <limits>
#include <memory>
#include <string>
#include <string_view>

namespace covey::tune::detail::sqlite {

/// Throws study_error.
class connection {
public:
    connection(const std::string& path, bool may_create) : m_path(path) {
        if (path.find('\0') != std::string::npos) refuse("has a null character in its name");
        sqlite3* opened = nullptr;
        // An absolute path cannot be mistaken for a URI or for ":memory:".
        const int flags = SQLITE_OPEN_READWRITE | (may_create ? SQLITE_OPEN_CREATE : 0);
        const int status = sqlite3_open_v2(std::filesystem::absolute(path).c_str(), &opened, flags, nullptr);
        m_handle.reset(opened);
        check(status);
    }

    sqlite3* handle() const noexcept { return m_handle.get(); }
    void execute(const char* sql) const { check(sqlite3_exec(handle(), sql, nullptr, nullptr, nullptr)); }

    void check(int status) const {
        if (status == SQLITE_OK) return;
        if (status == SQLITE_BUSY) refuse("is in use by another run; wait until that has ended, or name another file");
        if (status == SQLITE_NOTADB) refuse("is not a study; name another file");
        refuse(std::string("cannot be used: ") + sqlite3_errmsg(handle()));
    }
    [[noreturn]] void refuse(const std::string& why) const { throw study_error("tune: the study file " + m_path + " " + why); }

private:
    std::string m_path;
    std::unique_ptr<sqlite3, int (*)(sqlite3*)> m_handle{nullptr, sqlite3_close_v2};
};

/// NaN is stored as NULL.
class statement {
public:
    statement(const connection& to, const char* sql) : m_connection(to) {
        sqlite3_stmt* prepared = nullptr;
        to.check(sqlite3_prepare_v2(to.handle(), sql, -1, &prepared, nullptr));
        m_handle.reset(prepared);
    }

    /// Runs a statement that returns no rows.
    template <class... Values>
    void run(const Values&... values) {
        int index = 0;
        (m_connection.check(bind(++index, values)), ...);
        next();
        sqlite3_reset(m_handle.get());
    }

    /// Moves to the next row. Returns false at the end.
    bool next() {
        const int status = sqlite3_step(m_handle.get());
        if (status != SQLITE_ROW && status != SQLITE_DONE) m_connection.check(status);
        return status == SQLITE_ROW;
    }
    bool is_null(int column) const { return sqlite3_column_type(m_handle.get(), column) == SQLITE_NULL; }
    std::int64_t integer(int column) const { return sqlite3_column_int64(m_handle.get(), column); }
    std::size_t index(int column) const { return static_cast<std::size_t>(integer(column)); }
    double real(int column) const {
        return is_null(column) ? std::numeric_limits<double>::quiet_NaN() : sqlite3_column_double(m_handle.get(), column);
    }
    std::string text(int column) const {
        const auto* const data = reinterpret_cast<const char*>(sqlite3_column_text(m_handle.get(), column));
        return data != nullptr ? std::string(data, static_cast<std::size_t>(sqlite3_column_bytes(m_handle.get(), column))) : std::string();
    }

private:
    template <std::integral T>
    int bind(int index, T value) {
        return sqlite3_bind_int64(m_handle.get(), index, static_cast<sqlite3_int64>(value));
    }
    int bind(int index, double value) { return sqlite3_bind_double(m_handle.get(), index, value); }
    /// The text is not copied.
    int bind(int index, std::string_view text) {
        return sqlite3_bind_text64(m_handle.get(), index, text.empty() ? "" : text.data(), text.size(), nullptr, SQLITE_UTF8);
    }

    const connection& m_connection;
    std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)> m_handle{nullptr, sqlite3_finalize};
};

}  // namespace covey::tune::detail::sqlite

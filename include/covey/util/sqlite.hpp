// A thin wrapper of SQLite's connections and prepared statements. A program that includes it links SQLite itself.
#pragma once

#include <sqlite3.h>

#include <concepts>
#include <cstdint>
#include <exception>
#include <filesystem>
#include <limits>
#include <memory>
#include <string>
#include <string_view>

namespace covey::util::sqlite {

/// An open database file.
class connection {
public:
    /// Makes the exception that the connection and its statements throw for a result code.
    using error_maker = std::exception_ptr (*)(const std::string& path, int status, const char* message);

    /// Opens the file. `vfs` names SQLite's file system; null is the real one.
    connection(const std::string& path, bool may_create, error_maker make_error, const char* vfs = nullptr)
        : m_path(path), m_make_error(make_error) {
        if (path.find('\0') != std::string::npos)
            std::rethrow_exception(make_error(path, SQLITE_CANTOPEN, "it has a null character in its name"));
        sqlite3* opened = nullptr;
        // An absolute path cannot be mistaken for a URI or for ":memory:".
        const int flags = SQLITE_OPEN_READWRITE | (may_create ? SQLITE_OPEN_CREATE : 0);
        const int status = sqlite3_open_v2(std::filesystem::absolute(path).c_str(), &opened, flags, vfs);
        m_handle.reset(opened);
        check(status);
    }

    /// Returns the path as it was given.
    const std::string& path() const noexcept { return m_path; }
    /// Returns SQLite's handle.
    sqlite3* handle() const noexcept { return m_handle.get(); }
    /// Runs statements without parameters.
    void execute(const std::string& sql) const { check(sqlite3_exec(handle(), sql.c_str(), nullptr, nullptr, nullptr)); }
    /// Throws unless the result code is SQLITE_OK.
    void check(int status) const {
        if (status != SQLITE_OK) std::rethrow_exception(m_make_error(m_path, status, sqlite3_errmsg(handle())));
    }

private:
    std::string m_path;
    error_maker m_make_error;
    std::unique_ptr<sqlite3, int (*)(sqlite3*)> m_handle{nullptr, sqlite3_close_v2};
};

/// Bytes to be stored as a BLOB. Strings are stored as TEXT, which equals no BLOB.
struct blob {
    std::string_view bytes;  ///< not copied
};

/// What a statement takes as a parameter. NaN is stored as NULL.
template <class T>
concept parameter = std::is_arithmetic_v<T> || std::convertible_to<T, std::string_view> || std::same_as<T, blob>;

/// A prepared statement.
class statement {
public:
    /// The connection must outlive the statement.
    statement(const connection& to, const char* sql) : m_connection(to) {
        sqlite3_stmt* prepared = nullptr;
        to.check(sqlite3_prepare_v2(to.handle(), sql, -1, &prepared, nullptr));
        m_handle.reset(prepared);
    }

    /// Runs a statement that returns no rows.
    template <parameter... Values>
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
    /// Reads a column of the current row. `text` also returns the bytes of a BLOB. @{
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
    /// @}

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
    int bind(int index, blob value) {
        return sqlite3_bind_blob64(m_handle.get(), index, value.bytes.empty() ? "" : value.bytes.data(), value.bytes.size(), nullptr);
    }

    const connection& m_connection;
    std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)> m_handle{nullptr, sqlite3_finalize};
};

}  // namespace covey::util::sqlite

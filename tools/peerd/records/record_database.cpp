#include <peerd/records/record_database.hpp>

#include <stdexcept>

#ifdef COVEY_HAVE_SQLITE

#include <sqlite3.h>

namespace peerd {

namespace {

constexpr std::uint64_t state_application_id = 0x70656572;  // "peer"

constexpr const char* state_schema = R"(
CREATE TABLE daemon(id INTEGER NOT NULL, boot INTEGER NOT NULL, store INTEGER NOT NULL, term INTEGER NOT NULL,
                    voted_for INTEGER NOT NULL, last_term INTEGER NOT NULL, last_index INTEGER NOT NULL);
CREATE TABLE voters(id INTEGER NOT NULL);
CREATE TABLE seeds(address BLOB NOT NULL);
CREATE TABLE records(key BLOB PRIMARY KEY NOT NULL, version INTEGER NOT NULL, value BLOB NOT NULL);
)";

[[noreturn]] void throw_sql_error(sqlite3* database) {
    if (sqlite3_errcode(database) == SQLITE_BUSY) throw std::runtime_error("another daemon uses it; give each daemon its own --state-dir");
    throw std::runtime_error(sqlite3_errmsg(database));
}

void run_sql(sqlite3* database, const std::string& sql) {
    if (sqlite3_exec(database, sql.c_str(), nullptr, nullptr, nullptr) != SQLITE_OK) throw_sql_error(database);
}

/// Bound strings must outlive the statement.
class sql_statement {
public:
    template <class... Values>
    sql_statement(sqlite3* database, const char* sql, const Values&... values) : m_database(database) {
        if (sqlite3_prepare_v2(database, sql, -1, &m_statement, nullptr) != SQLITE_OK) throw_sql_error(database);
        (bind(values), ...);
    }
    sql_statement(const sql_statement&) = delete;
    sql_statement& operator=(const sql_statement&) = delete;
    ~sql_statement() { sqlite3_finalize(m_statement); }

    /// Returns true if there is another row.
    bool step() {
        const int status = sqlite3_step(m_statement);
        if (status != SQLITE_ROW && status != SQLITE_DONE) throw_sql_error(m_database);
        return status == SQLITE_ROW;
    }
    std::uint64_t number(int column) { return static_cast<std::uint64_t>(sqlite3_column_int64(m_statement, column)); }
    std::string bytes(int column) {
        const auto* const data = static_cast<const char*>(sqlite3_column_blob(m_statement, column));
        return data == nullptr ? std::string() : std::string(data, static_cast<std::size_t>(sqlite3_column_bytes(m_statement, column)));
    }

private:
    void bind(std::uint64_t value) { sqlite3_bind_int64(m_statement, ++m_bound, static_cast<sqlite3_int64>(value)); }
    void bind(const std::string& value) { sqlite3_bind_blob64(m_statement, ++m_bound, value.data(), value.size(), nullptr); }

    sqlite3* m_database;
    sqlite3_stmt* m_statement = nullptr;
    int m_bound = 0;
};

std::uint64_t query_number(sqlite3* database, const char* sql) {
    sql_statement query(database, sql);
    if (!query.step()) throw std::runtime_error("it is damaged");
    return query.number(0);
}

}  // namespace

void record_database::closer::operator()(sqlite3* database) const noexcept { sqlite3_close(database); }

record_database::record_database(const std::string& path, daemon_id new_id, const char* vfs, std::uint64_t min_boot) {
    try {
        open(path, new_id, vfs, min_boot);
    } catch (const std::runtime_error& e) {
        throw std::runtime_error("cannot open " + path + ": " + e.what());
    }
}

void record_database::open(const std::string& path, daemon_id new_id, const char* vfs, std::uint64_t min_boot) {
    sqlite3* database = nullptr;
    const int status = sqlite3_open_v2(path.c_str(), &database, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, vfs);
    m_database.reset(database);
    if (status != SQLITE_OK) throw_sql_error(database);
    run_sql(database, "PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = FULL; PRAGMA cache_size = -512; PRAGMA temp_store = MEMORY");
    const bool is_new = query_number(database, "SELECT count(*) FROM sqlite_master") == 0;
    if (!is_new && query_number(database, "PRAGMA application_id") != state_application_id)
        throw std::runtime_error("it is not a state file of peerd");
    const std::uint64_t version = query_number(database, "PRAGMA user_version");
    if (version > format_version) throw std::runtime_error("it has format " + std::to_string(version) + ", which needs a newer peerd");
    run_sql(database, "PRAGMA journal_mode = WAL; PRAGMA wal_autocheckpoint = 128; BEGIN IMMEDIATE");
    if (is_new) {
        run_sql(database, state_schema);
        run_sql(database, "PRAGMA application_id = " + std::to_string(state_application_id));
        run_sql(database, "PRAGMA user_version = " + std::to_string(format_version));
        sql_statement(database, "INSERT INTO daemon VALUES(?, 0, 0, 0, 0, 0, 0)", new_id).step();
    }
    sql_statement(database, "UPDATE daemon SET boot = max(boot + 1, ?)", min_boot).step();
    run_sql(database, "COMMIT");
    m_id = query_number(database, "SELECT id FROM daemon");
    m_boot = query_number(database, "SELECT boot FROM daemon");
}

replica_header record_database::load_header() {
    sql_statement row(m_database.get(), "SELECT store, term, voted_for, last_term, last_index FROM daemon");
    row.step();
    replica_header header{row.number(0), row.number(1), row.number(2), {row.number(3), row.number(4)}, {}};
    sql_statement voters(m_database.get(), "SELECT id FROM voters ORDER BY rowid");
    while (voters.step()) header.voters.push_back(voters.number(0));
    return header;
}

record_map record_database::load_records() {
    record_map records;
    sql_statement rows(m_database.get(), "SELECT key, version, value FROM records");
    while (rows.step()) records[rows.bytes(0)] = {rows.number(1), rows.bytes(2)};
    return records;
}

std::vector<std::string> record_database::load_seeds() {
    std::vector<std::string> seeds;
    sql_statement rows(m_database.get(), "SELECT address FROM seeds ORDER BY rowid");
    while (rows.step()) seeds.push_back(rows.bytes(0));
    return seeds;
}

template <class Write>
bool record_database::transact(Write write) {
    sqlite3* const database = m_database.get();
    try {
        run_sql(database, "BEGIN IMMEDIATE");
        write(database);
        run_sql(database, "COMMIT");
        return true;
    } catch (const std::runtime_error& e) {
        m_error = e.what();
    }
    sqlite3_exec(database, "ROLLBACK", nullptr, nullptr, nullptr);
    // After a checkpoint the log is overwritten from its start, which needs no more space.
    sqlite3_wal_checkpoint(database, nullptr);
    return false;
}

bool record_database::save(const replica_header& header, const std::vector<record_change>& changes, bool replaces_all) {
    return transact([&](sqlite3* database) {
        sql_statement(database, "UPDATE daemon SET store = ?, term = ?, voted_for = ?, last_term = ?, last_index = ?", header.store,
                      header.term, header.voted_for, header.last.term, header.last.index)
            .step();
        run_sql(database, replaces_all ? "DELETE FROM voters; DELETE FROM records" : "DELETE FROM voters");
        for (const daemon_id voter : header.voters) sql_statement(database, "INSERT INTO voters VALUES(?)", voter).step();
        for (const record_change& change : changes) {
            if (change.version == 0) {
                sql_statement(database, "DELETE FROM records WHERE key = ?", change.key).step();
            } else {
                sql_statement(database, "REPLACE INTO records VALUES(?, ?, ?)", change.key, change.version, change.value).step();
            }
        }
    });
}

bool record_database::save_seeds(const std::vector<std::string>& seeds) {
    return transact([&](sqlite3* database) {
        run_sql(database, "DELETE FROM seeds");
        for (const std::string& seed : seeds) sql_statement(database, "INSERT INTO seeds VALUES(?)", seed).step();
    });
}

}  // namespace peerd

#else  // Without SQLite no record_database can be constructed.

namespace peerd {

void record_database::closer::operator()(sqlite3*) const noexcept {}
record_database::record_database(const std::string&, daemon_id, const char*, std::uint64_t) {
    throw std::runtime_error("--state-dir needs SQLite; install it (Debian: libsqlite3-dev) and build peerd again");
}
replica_header record_database::load_header() { return {}; }
record_map record_database::load_records() { return {}; }
std::vector<std::string> record_database::load_seeds() { return {}; }
bool record_database::save(const replica_header&, const std::vector<record_change>&, bool) { return false; }
bool record_database::save_seeds(const std::vector<std::string>&) { return false; }

}  // namespace peerd

#endif

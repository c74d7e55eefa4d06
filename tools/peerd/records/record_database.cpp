#include <peerd/records/record_database.hpp>

#include <covey/util/sqlite.hpp>

#include <stdexcept>

namespace peerd {

namespace {

namespace sqlite = covey::util::sqlite;

constexpr std::uint64_t state_application_id = 0x70656572;  // "peer"

constexpr const char* state_schema = R"(
CREATE TABLE daemon(id INTEGER NOT NULL, boot INTEGER NOT NULL, store INTEGER NOT NULL, term INTEGER NOT NULL,
                    voted_for INTEGER NOT NULL, last_term INTEGER NOT NULL, last_index INTEGER NOT NULL);
CREATE TABLE voters(id INTEGER NOT NULL);
CREATE TABLE seeds(address BLOB NOT NULL);
CREATE TABLE records(key BLOB PRIMARY KEY NOT NULL, version INTEGER NOT NULL, value BLOB NOT NULL);
)";

std::exception_ptr sql_error(const std::string&, int status, const char* message) {
    if (status == SQLITE_BUSY) message = "another daemon uses it; give each daemon its own --state-dir";
    return std::make_exception_ptr(std::runtime_error(message));
}

std::uint64_t query_number(const sqlite::connection& database, const char* sql) {
    sqlite::statement query(database, sql);
    if (!query.next()) throw std::runtime_error("it is damaged");
    return query.index(0);
}

}  // namespace

record_database::record_database(const std::string& path, daemon_id new_id, const char* vfs, std::uint64_t min_boot) try {
    m_database = std::make_shared<sqlite::connection>(path, true, sql_error, vfs);
    const sqlite::connection& database = *m_database;
    database.execute("PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = FULL; PRAGMA cache_size = -512; PRAGMA temp_store = MEMORY");
    const bool is_new = query_number(database, "SELECT count(*) FROM sqlite_master") == 0;
    if (!is_new && query_number(database, "PRAGMA application_id") != state_application_id)
        throw std::runtime_error("it is not a state file of peerd");
    const std::uint64_t version = query_number(database, "PRAGMA user_version");
    if (version > format_version) throw std::runtime_error("it has format " + std::to_string(version) + ", which needs a newer peerd");
    database.execute("PRAGMA journal_mode = WAL; PRAGMA wal_autocheckpoint = 128; BEGIN IMMEDIATE");
    if (is_new) {
        database.execute(state_schema);
        database.execute("PRAGMA application_id = " + std::to_string(state_application_id));
        database.execute("PRAGMA user_version = " + std::to_string(format_version));
        sqlite::statement(database, "INSERT INTO daemon VALUES(?, 0, 0, 0, 0, 0, 0)").run(new_id);
    }
    sqlite::statement(database, "UPDATE daemon SET boot = max(boot + 1, ?)").run(min_boot);
    database.execute("COMMIT");
    m_id = query_number(database, "SELECT id FROM daemon");
    m_boot = query_number(database, "SELECT boot FROM daemon");
} catch (const std::runtime_error& e) {
    throw std::runtime_error("cannot open " + path + ": " + e.what());
}

replica_header record_database::load_header() {
    sqlite::statement row(*m_database, "SELECT store, term, voted_for, last_term, last_index FROM daemon");
    row.next();
    replica_header header{row.index(0), row.index(1), row.index(2), {row.index(3), row.index(4)}, {}};
    sqlite::statement voters(*m_database, "SELECT id FROM voters ORDER BY rowid");
    while (voters.next()) header.voters.push_back(voters.index(0));
    return header;
}

record_map record_database::load_records() {
    record_map records;
    sqlite::statement rows(*m_database, "SELECT key, version, value FROM records");
    while (rows.next()) records[rows.text(0)] = {rows.index(1), rows.text(2)};
    return records;
}

std::vector<std::string> record_database::load_seeds() {
    std::vector<std::string> seeds;
    sqlite::statement rows(*m_database, "SELECT address FROM seeds ORDER BY rowid");
    while (rows.next()) seeds.push_back(rows.text(0));
    return seeds;
}

template <class Write>
bool record_database::transact(Write write) {
    const sqlite::connection& database = *m_database;
    try {
        database.execute("BEGIN IMMEDIATE");
        write(database);
        database.execute("COMMIT");
        return true;
    } catch (const std::runtime_error& e) {
        m_error = e.what();
    }
    sqlite3_exec(database.handle(), "ROLLBACK", nullptr, nullptr, nullptr);
    // After a checkpoint the log is overwritten from its start, which needs no more space.
    sqlite3_wal_checkpoint(database.handle(), nullptr);
    return false;
}

bool record_database::save(const replica_header& header, const std::vector<record_change>& changes, bool replaces_all) {
    return transact([&](const sqlite::connection& database) {
        sqlite::statement(database, "UPDATE daemon SET store = ?, term = ?, voted_for = ?, last_term = ?, last_index = ?")
            .run(header.store, header.term, header.voted_for, header.last.term, header.last.index);
        database.execute(replaces_all ? "DELETE FROM voters; DELETE FROM records" : "DELETE FROM voters");
        for (const daemon_id voter : header.voters) sqlite::statement(database, "INSERT INTO voters VALUES(?)").run(voter);
        for (const record_change& change : changes) {
            if (change.version == 0) {
                sqlite::statement(database, "DELETE FROM records WHERE key = ?").run(sqlite::blob{change.key});
            } else {
                sqlite::statement(database, "REPLACE INTO records VALUES(?, ?, ?)")
                    .run(sqlite::blob{change.key}, change.version, sqlite::blob{change.value});
            }
        }
    });
}

bool record_database::save_seeds(const std::vector<std::string>& seeds) {
    return transact([&](const sqlite::connection& database) {
        database.execute("DELETE FROM seeds");
        for (const std::string& seed : seeds) sqlite::statement(database, "INSERT INTO seeds VALUES(?)").run(sqlite::blob{seed});
    });
}

}  // namespace peerd

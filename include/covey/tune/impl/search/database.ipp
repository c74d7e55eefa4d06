#pragma once

#include <covey/core/error.hpp>
#include <covey/tune/detail/database.hpp>
#include <covey/tune/detail/writer_lock.hpp>
#include <covey/tune/error.hpp>
#include <covey/util/sqlite.hpp>

#include <algorithm>

namespace covey::tune::detail {

namespace {

namespace sqlite = util::sqlite;

constexpr std::int64_t application_id = 0x63767475;  // "cvtu"
constexpr std::array<std::string_view, 2> direction_names{"minimize", "maximize"};
constexpr std::array<std::string_view, 5> kind_names{"uniform", "log_uniform", "integer", "choice", "log_integer"};

constexpr const char* create_tables = R"(
PRAGMA application_id = 1668707445;
CREATE TABLE study (id TEXT NOT NULL, checkpoints TEXT NOT NULL);
CREATE TABLE objectives (objective INTEGER PRIMARY KEY, direction TEXT NOT NULL);
CREATE TABLE trials (trial INTEGER PRIMARY KEY, state TEXT NOT NULL, error TEXT NOT NULL, restarts INTEGER NOT NULL,
    seconds REAL NOT NULL, checkpoint TEXT NOT NULL, checkpoint_step INTEGER NOT NULL, checkpoint_value REAL, is_suspect INTEGER NOT NULL);
CREATE TABLE results (trial INTEGER, objective INTEGER, value REAL NOT NULL, PRIMARY KEY (trial, objective)) WITHOUT ROWID;
CREATE TABLE parameters (trial INTEGER, position INTEGER, name TEXT NOT NULL, kind TEXT NOT NULL, low REAL NOT NULL, high REAL NOT NULL,
    value REAL NOT NULL, unperturbed REAL, PRIMARY KEY (trial, position)) WITHOUT ROWID;
CREATE TABLE alternatives (trial INTEGER, position INTEGER, ordinal INTEGER, text TEXT NOT NULL, number REAL,
    PRIMARY KEY (trial, position, ordinal)) WITHOUT ROWID;
CREATE TABLE reports (trial INTEGER, step INTEGER, value REAL, PRIMARY KEY (trial, step)) WITHOUT ROWID;
CREATE TABLE donors (trial INTEGER, position INTEGER, step INTEGER NOT NULL, donor INTEGER NOT NULL,
    PRIMARY KEY (trial, position)) WITHOUT ROWID;
)";

/// Turns `create_tables`, or any file of format 1, into format 2.
constexpr const char* add_tables =
    "PRAGMA user_version = 2;"
    "ALTER TABLE parameters ADD COLUMN step REAL NOT NULL DEFAULT 0;"
    "ALTER TABLE trials ADD COLUMN folder TEXT NOT NULL DEFAULT '';"
    "CREATE TABLE folders (position INTEGER PRIMARY KEY, path TEXT NOT NULL);"
    "CREATE TABLE job (job TEXT NOT NULL, token TEXT NOT NULL);"
    "CREATE TABLE IF NOT EXISTS command (hash TEXT NOT NULL);"
    "CREATE TABLE IF NOT EXISTS metrics (objective INTEGER PRIMARY KEY, name TEXT NOT NULL);"
    "CREATE TABLE IF NOT EXISTS program (rule TEXT NOT NULL, folder TEXT NOT NULL);"
    "CREATE TABLE IF NOT EXISTS revisions (revision INTEGER PRIMARY KEY, hash TEXT NOT NULL, types TEXT NOT NULL);"
    "CREATE TABLE IF NOT EXISTS revision_metrics (revision INTEGER, objective INTEGER, name TEXT NOT NULL, rule TEXT NOT NULL,"
    "    PRIMARY KEY (revision, objective)) WITHOUT ROWID;"
    "CREATE TABLE IF NOT EXISTS trial_revisions (trial INTEGER PRIMARY KEY, revision INTEGER NOT NULL);"
    "CREATE TABLE IF NOT EXISTS late_parameters (trial INTEGER, name TEXT, PRIMARY KEY (trial, name)) WITHOUT ROWID";

study_error file_error(const std::string& path, const std::string& why) { return study_error("tune: the study file " + path + " " + why); }

std::exception_ptr sql_error(const std::string& path, int status, const char* message) {
    std::string why = std::string("cannot be used: ") + message;
    if (status == SQLITE_BUSY) why = "is in use by another run; wait until that has ended, or name another file";
    if (status == SQLITE_NOTADB) why = "is not a study; name another file";
    return std::make_exception_ptr(file_error(path, why));
}

std::int64_t query_integer(const sqlite::connection& file, const char* sql) {
    sqlite::statement query(file, sql);
    return query.next() ? query.integer(0) : 0;
}

std::string describe(std::span<const direction> directions) {
    std::string text;
    for (const direction each : directions) text.append(text.empty() ? "" : ", ").append(direction_names[static_cast<std::size_t>(each)]);
    return text;
}

/// Reads the tables, and checks everything that the rest of the library relies on.
class study_reader {
public:
    explicit study_reader(const sqlite::connection& file) noexcept : m_file(file) {}

    stored_study read() && {
        if (query_integer(m_file, "PRAGMA application_id") != application_id)
            throw file_error(m_file.path(), "is not a study; name another file");
        const std::int64_t found = query_integer(m_file, "PRAGMA user_version");
        if (found > database::version) {
            throw file_error(m_file.path(), "has format version " + std::to_string(found) + ", but this program reads only up to " +
                                                std::to_string(database::version) + "; use a newer covey");
        }
        read_header();
        read_trials();
        read_parameters();
        read_late_names();
        read_command();
        read_history();
        read_revision_metrics();
        if (found >= 2) read_format_2();
        read_values();
        for (const stored_trial& each : m_study.trials) check(each);
        return std::move(m_study);
    }

private:
    void require(bool holds, const char* table) const {
        if (!holds) throw file_error(m_file.path(), std::string("is damaged: the table ") + table + " has an invalid or missing row");
    }
    template <class Enum>
    Enum parse(std::span<const std::string_view> names, const std::string& name, const char* table) const {
        const auto found = std::find(names.begin(), names.end(), name);
        require(found != names.end(), table);
        return static_cast<Enum>(found - names.begin());
    }
    /// Returns the trial that the row's first column names.
    stored_trial& trial_of(const sqlite::statement& row) {
        require(row.index(0) < m_study.trials.size(), "trials");
        return m_study.trials[row.index(0)];
    }

    void read_header() {
        sqlite::statement header(m_file, "SELECT id, checkpoints FROM study");
        require(header.next(), "study");
        m_study.id = m_study.history.study_id = header.text(0);
        m_study.checkpoints = header.text(1);
        require(!m_study.id.empty() && m_study.id.find_first_not_of("0123456789abcdef") == std::string::npos, "study");
        for (sqlite::statement row(m_file, "SELECT direction FROM objectives ORDER BY objective"); row.next();)
            m_study.directions.push_back(parse<direction>(direction_names, row.text(0), "objectives"));
        require(!m_study.directions.empty(), "objectives");
    }

    void read_trials() {
        sqlite::statement row(m_file,
                              "SELECT trial, state, error, restarts, seconds, checkpoint, checkpoint_step, checkpoint_value, is_suspect "
                              "FROM trials ORDER BY trial");
        while (row.next()) {
            require(row.index(0) == m_study.trials.size() && row.integer(6) >= 0, "trials");
            trial_record record{.number = row.index(0),
                                .state = parse<trial_state>(state_names, row.text(1), "trials"),
                                .error = row.text(2),
                                .restarts = static_cast<std::uint32_t>(row.integer(3)),
                                .seconds = row.real(4),
                                .checkpoint = row.text(5)};
            m_study.trials.push_back({std::move(record), {row.integer(6), row.real(7)}, {}, row.integer(8) != 0});
        }
    }

    void read_parameters() {
        sqlite::statement row(m_file, "SELECT trial, position, name, kind, low, high, value, unperturbed FROM parameters ORDER BY 1, 2");
        while (row.next()) {
            stored_trial& trial = trial_of(row);
            require(row.index(1) == trial.record.parameters.size(), "parameters");
            const auto kind = parse<distribution::type>(kind_names, row.text(3), "parameters");
            trial.record.parameters.push_back({row.text(2), {kind, row.real(4), row.real(5)}, row.real(6)});
            if (!row.is_null(7)) trial.unperturbed.push_back(row.real(7));
        }
        for (sqlite::statement each(m_file, "SELECT trial, position, text, number FROM alternatives ORDER BY 1, 2, ordinal");
             each.next();) {
            std::vector<parameter>& parameters = trial_of(each).record.parameters;
            require(each.index(1) < parameters.size(), "parameters");
            parameters[each.index(1)].range.alternatives.push_back({each.text(2), !each.is_null(3), each.is_null(3) ? 0 : each.real(3)});
        }
    }

    void read_late_names() {
        if (query_integer(m_file, "SELECT count(*) FROM sqlite_master WHERE name = 'late_parameters'") == 0) return;
        for (sqlite::statement row(m_file, "SELECT trial, name FROM late_parameters"); row.next();)
            trial_of(row).late_names.push_back(row.text(1));
    }

    void read_command() {
        if (query_integer(m_file, "SELECT count(*) FROM sqlite_master WHERE name = 'command'") == 0) return;
        for (sqlite::statement row(m_file, "SELECT hash FROM command"); row.next();) m_study.command = row.text(0);
    }

    void read_history() {
        if (query_integer(m_file, "SELECT count(*) FROM sqlite_master WHERE name = 'revisions'") == 0) return;
        provenance& history = m_study.history;
        for (sqlite::statement row(m_file, "SELECT name FROM metrics ORDER BY objective"); row.next();)
            history.metrics.push_back(row.text(0));
        require(history.metrics.empty() || history.metrics.size() == m_study.directions.size(), "metrics");
        for (sqlite::statement row(m_file, "SELECT rule, folder FROM program"); row.next();) {
            history.rule = row.text(0);
            if (!row.text(1).empty()) history.folders.push_back(row.text(1));  // only in format 1
        }
        for (sqlite::statement row(m_file, "SELECT hash, types FROM revisions ORDER BY revision"); row.next();)
            history.revisions.push_back({row.text(0), row.text(1)});
        for (sqlite::statement row(m_file, "SELECT trial, revision FROM trial_revisions"); row.next();) {
            require(row.index(1) < history.revisions.size(), "revisions");
            history.revision_of[trial_of(row).record.number] = row.index(1);
        }
    }

    void read_revision_metrics() {
        if (query_integer(m_file, "SELECT count(*) FROM sqlite_master WHERE name = 'revision_metrics'") == 0) return;
        std::vector<revision>& versions = m_study.history.revisions;
        for (sqlite::statement row(m_file, "SELECT revision, name, rule FROM revision_metrics ORDER BY revision, objective"); row.next();) {
            require(row.index(0) < versions.size(), "revisions");
            versions[row.index(0)].metrics.push_back(row.text(1));
            versions[row.index(0)].rule = row.text(2);
        }
        for (const revision& each : versions)
            require(each.metrics.empty() || each.metrics.size() == m_study.directions.size(), "revision_metrics");
    }

    void read_format_2() {
        for (sqlite::statement row(m_file, "SELECT trial, position, step FROM parameters WHERE step != 0"); row.next();)
            trial_of(row).record.parameters.at(row.index(1)).range.step = row.real(2);
        for (sqlite::statement row(m_file, "SELECT trial, folder FROM trials"); row.next();) trial_of(row).record.folder = row.text(1);
        for (sqlite::statement row(m_file, "SELECT path FROM folders ORDER BY position"); row.next();)
            m_study.history.folders.push_back(row.text(0));
        for (sqlite::statement row(m_file, "SELECT job, token FROM job"); row.next();)
            m_study.history.started_by = {row.text(0), row.text(1)};
    }

    void read_values() {
        for (sqlite::statement row(m_file, "SELECT trial, value FROM results ORDER BY trial, objective"); row.next();) {
            require(!row.is_null(1), "results");
            trial_of(row).record.values.push_back(row.real(1));
        }
        for (sqlite::statement row(m_file, "SELECT trial, step, value FROM reports ORDER BY trial, step"); row.next();)
            trial_of(row).record.reports.push_back({row.integer(1), row.real(2)});
        for (sqlite::statement row(m_file, "SELECT trial, step, donor FROM donors ORDER BY trial, position"); row.next();)
            trial_of(row).record.donors.push_back({row.integer(1), row.index(2)});
    }

    void check(const stored_trial& trial) const {
        const trial_record& record = trial.record;
        const bool has_values = record.state == trial_state::complete || (record.state == trial_state::pruned && !record.values.empty());
        require(record.values.size() == (has_values ? m_study.directions.size() : 0), "results");
        require(record.state != trial_state::paused || !record.checkpoint.empty(), "trials");
        for (std::size_t i = 0; i < record.parameters.size(); ++i) {
            const distribution& range = record.parameters[i].range;
            try {
                check_parameter(record.parameters[i].name, range);
            } catch (const error&) {
                require(false, "parameters");
            }
            const auto is_inside = [&range](double value) { return value >= range.low && value <= range.high; };
            require(is_inside(record.parameters[i].value) && (i >= trial.unperturbed.size() || is_inside(trial.unperturbed[i])),
                    "parameters");
        }
    }

    const sqlite::connection& m_file;
    stored_study m_study;
};

/// Creates or reads the study.
sqlite::connection open_study(const std::string& path, stored_study& contents, const database::objection& objects) {
    sqlite::connection file(path, true, sql_error);
    file.execute("PRAGMA busy_timeout = 5000; PRAGMA trusted_schema = OFF; BEGIN EXCLUSIVE");
    if (query_integer(file, "SELECT count(*) FROM sqlite_master") == 0) {
        file.execute(create_tables);
        sqlite::statement(file, "INSERT INTO study VALUES (?, ?)").run(contents.id, contents.checkpoints);
        sqlite::statement objective(file, "INSERT INTO objectives VALUES (?, ?)");
        for (std::size_t i = 0; i < contents.directions.size(); ++i)
            objective.run(i, direction_names[static_cast<std::size_t>(contents.directions[i])]);
    } else {
        stored_study found = study_reader(file).read();
        if (found.directions != contents.directions) {
            throw file_error(file.path(), "has the objectives {" + describe(found.directions) + "}, but the options have {" +
                                              describe(contents.directions) + "}; restore them, or name another file");
        }
        if (const std::string reason = objects ? objects(found) : ""; !reason.empty()) throw file_error(file.path(), reason);
        contents.id = std::move(found.id);
        contents.trials = std::move(found.trials);
        contents.command = std::move(found.command);
        contents.history = std::move(found.history);
        sqlite::statement(file, "UPDATE study SET checkpoints = ?").run(contents.checkpoints);
    }
    if (query_integer(file, "PRAGMA user_version") < database::version) file.execute(add_tables);
    file.execute("COMMIT; PRAGMA journal_mode = WAL");
    return file;
}

void write_history(sqlite::connection& file, const provenance& history) {
    file.execute("DELETE FROM job");
    sqlite::statement(file, "INSERT INTO job VALUES (?, ?)").run(history.started_by.job, history.started_by.token);
    if (history.revisions.empty()) return;
    file.execute("DELETE FROM metrics; DELETE FROM program; DELETE FROM revisions; DELETE FROM trial_revisions");
    file.execute("DELETE FROM revision_metrics; DELETE FROM folders");
    sqlite::statement(file, "INSERT INTO program VALUES (?, '')").run(history.rule);
    sqlite::statement folder(file, "INSERT INTO folders VALUES (?, ?)");
    for (std::size_t i = 0; i < history.folders.size(); ++i) folder.run(i, history.folders[i]);
    sqlite::statement metric(file, "INSERT INTO metrics VALUES (?, ?)");
    for (std::size_t i = 0; i < history.metrics.size(); ++i) metric.run(i, history.metrics[i]);
    sqlite::statement version(file, "INSERT INTO revisions VALUES (?, ?, ?)");
    for (std::size_t i = 0; i < history.revisions.size(); ++i) version.run(i, history.revisions[i].command, history.revisions[i].types);
    sqlite::statement own_metric(file, "INSERT INTO revision_metrics VALUES (?, ?, ?, ?)");
    for (std::size_t i = 0; i < history.revisions.size(); ++i) {
        const revision& each = history.revisions[i];
        for (std::size_t goal = 0; goal < each.metrics.size(); ++goal) own_metric.run(i, goal, each.metrics[goal], each.rule);
    }
    sqlite::statement trial(file, "INSERT INTO trial_revisions VALUES (?, ?)");
    for (const auto& each : history.revision_of) trial.run(each.first, each.second);
}

}  // namespace

struct database::state {
    state(const std::string& path, stored_study& contents, const objection& objects)
        : lock(path), file(open_study(path, contents, objects)) {}

    void write(const stored_trial& changed) {
        const trial_record& record = changed.record;
        const std::size_t number = record.number;
        put_trial.run(number, state_names[static_cast<std::size_t>(record.state)], record.error, record.restarts, record.seconds,
                      record.checkpoint, changed.committed.step, changed.committed.value, changed.is_suspect, record.folder);
        for (std::size_t i = 0; i < record.values.size(); ++i) put_result.run(number, i, record.values[i]);
        for (const measurement& each : record.reports) put_report.run(number, each.step, each.value);
        for (std::size_t i = 0; i < record.donors.size(); ++i) put_donor.run(number, i, record.donors[i].step, record.donors[i].donor);
        if (!record.parameters.empty() || !record.donors.empty()) write_parameters(changed);
    }

    void write_parameters(const stored_trial& changed) {
        constexpr double null = std::numeric_limits<double>::quiet_NaN();
        const std::size_t number = changed.record.number;
        for (const std::string& each : changed.late_names) put_late_name.run(number, each);
        clear_parameters.run(number);
        clear_alternatives.run(number);
        for (std::size_t i = 0; i < changed.record.parameters.size(); ++i) {
            const parameter& each = changed.record.parameters[i];
            put_parameter.run(number, i, each.name, kind_names[static_cast<std::size_t>(each.range.kind)], each.range.low, each.range.high,
                              each.value, i < changed.unperturbed.size() ? changed.unperturbed[i] : null, each.range.step);
            std::size_t ordinal = 0;
            for (const alternative& offered : each.range.alternatives)
                put_alternative.run(number, i, ordinal++, offered.text, offered.is_number ? offered.number : null);
        }
    }

    writer_lock lock;
    sqlite::connection file;
    sqlite::statement put_trial{file, "REPLACE INTO trials VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"};
    sqlite::statement put_result{file, "REPLACE INTO results VALUES (?, ?, ?)"};
    sqlite::statement put_report{file, "REPLACE INTO reports VALUES (?, ?, ?)"};
    sqlite::statement put_donor{file, "REPLACE INTO donors VALUES (?, ?, ?, ?)"};
    sqlite::statement put_late_name{file, "REPLACE INTO late_parameters VALUES (?, ?)"};
    sqlite::statement clear_parameters{file, "DELETE FROM parameters WHERE trial = ?"};
    sqlite::statement clear_alternatives{file, "DELETE FROM alternatives WHERE trial = ?"};
    sqlite::statement put_parameter{file, "INSERT INTO parameters VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)"};
    sqlite::statement put_alternative{file, "INSERT INTO alternatives VALUES (?, ?, ?, ?, ?)"};
};

database::database(const std::string& path, stored_study& contents, const objection& objects)
    : m_state(std::make_unique<state>(path, contents, objects)) {}

database::~database() = default;

stored_study database::read(const std::string& path) {
    const sqlite::connection file(path, false, sql_error);
    file.execute("PRAGMA busy_timeout = 5000; PRAGMA trusted_schema = OFF; BEGIN");
    return study_reader(file).read();
}

void database::begin_run(const stored_study& contents, std::span<const std::size_t> reopened) {
    sqlite::connection& file = m_state->file;
    file.execute("BEGIN; DELETE FROM command");
    if (!contents.command.empty()) sqlite::statement(file, "INSERT INTO command VALUES (?)").run(contents.command);
    write_history(file, contents.history);
    for (const std::size_t each : reopened) {
        sqlite::statement(file, "DELETE FROM reports WHERE trial = ?").run(each);
        m_state->write(contents.trials[each]);
    }
    file.execute("COMMIT");
}

void database::write(const study_changes& changes) {
    if (changes.trials.empty()) return;
    m_state->file.execute(changes.has_checkpoints ? "PRAGMA synchronous = FULL; BEGIN" : "PRAGMA synchronous = NORMAL; BEGIN");
    for (const stored_trial& each : changes.trials) m_state->write(each);
    m_state->file.execute("COMMIT");
}

std::string checkpoint_location(const std::string& path, const stored_study& contents) {
    const std::string root =
        contents.checkpoints.empty() ? std::filesystem::absolute(path + ".checkpoints").string() : contents.checkpoints;
    return root + "/" + contents.id;
}

}  // namespace covey::tune::detail

// The comparison of SQLite databases by their pages. Its oracle is SQLite, which moves the log into the database itself.
#include <peerd/storage/database_files.hpp>

#include <cluster/process.hpp>
#include <support/seeds.hpp>

#include <catch2/catch.hpp>

#include <random>

#include <fcntl.h>
#include <sqlite3.h>

namespace covey_test_database_pages {

using covey_test::read_file;

peerd::sqlite_files files_at(const std::string& path) {
    const auto open_file = [](const std::string& name) { return covey::util::descriptor(::open(name.c_str(), O_RDONLY | O_CLOEXEC)); };
    return {open_file(path), open_file(path + "-wal")};
}

class connection {
public:
    explicit connection(const std::string& path) { REQUIRE(sqlite3_open(path.c_str(), &m_handle) == SQLITE_OK); }
    connection(const connection&) = delete;
    connection& operator=(const connection&) = delete;
    ~connection() { sqlite3_close(m_handle); }

    void run(const std::string& text) { REQUIRE(sqlite3_exec(m_handle, text.c_str(), nullptr, nullptr, nullptr) == SQLITE_OK); }

private:
    sqlite3* m_handle = nullptr;
};

/// It may leave frames of an earlier log behind the present ones, and a transaction without its end.
void write_randomly(connection& to, std::mt19937_64& random) {
    to.run("pragma page_size = " + std::to_string(512U << random() % 8) + "; pragma journal_mode = wal; pragma synchronous = off");
    to.run("pragma cache_size = 1; create table t (id integer primary key, text); pragma wal_checkpoint(restart)");
    const auto insert = [&] {
        to.run("replace into t values (" + std::to_string(random() % 10) + ", zeroblob(" + std::to_string(random() % 200'000) + "))");
    };
    for (std::uint64_t left = random() % 12; left > 0; --left) {
        insert();
        if (random() % 4 == 0) to.run(random() % 2 == 0 ? "pragma wal_checkpoint(restart)" : "delete from t where id < 5; vacuum");
    }
    to.run("begin");
    if (random() % 2 == 0) insert();
}

TEST_CASE("a SQLite database has the same pages after a reader, and others after a writer", "[volumes]") {
    covey_test::run_seeds(20, [](std::uint64_t seed) {
        CAPTURE(seed);
        std::mt19937_64 random(seed);
        const covey_test::temporary_directory folder;
        connection app(folder.file("live"));
        write_randomly(app, random);
        const std::string database = read_file(folder.file("live")), log = read_file(folder.file("live-wal"));
        const auto copy = [&folder](const std::string& name, const std::string& pages, const std::string& frames) {
            folder.write(name + "-wal", frames);
            return folder.write(name, pages);
        };
        const std::string before = copy("before", database, log), after = copy("after", database, log);
        connection(after).run("select count(*) from t");
        CHECK(peerd::have_same_pages(files_at(before), files_at(after)));
        connection(after).run("insert into t values (100, 'new')");
        CHECK_FALSE(peerd::have_same_pages(files_at(before), files_at(after)));

        for (int round = 0; round < 10; ++round) {
            std::string pages = database, frames = log.substr(0, round == 0 ? log.size() / 2 : log.size());
            std::string& damaged = frames.empty() || random() % 3 == 0 ? pages : frames;
            damaged[random() % std::min<std::size_t>(damaged.size(), 56)] = static_cast<char>(random());
            CHECK_FALSE(peerd::have_same_pages(files_at(copy("damaged", pages, frames)), files_at(after)));
        }
    });
}

}  // namespace covey_test_database_pages

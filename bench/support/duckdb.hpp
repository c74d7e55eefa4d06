// Times statements in DuckDB's command-line program, with two threads.
#pragma once

#include <support/report.hpp>

#include <cstdio>
#include <fstream>
#include <string>

#include <sys/wait.h>
#include <unistd.h>

namespace bench {

/// Returns DuckDB's own time for a statement, which leaves out its start and the `setup`.
inline double duckdb_seconds(const std::string& program, const std::string& folder, const std::string& setup,
                             const std::string& statement) {
    std::ofstream(folder + "/query.sql") << "SET autoinstall_known_extensions = false;\nSET threads = 2;\n"
                                         << setup << "\n.timer on\n"
                                         << statement << "\n;\n";
    static_cast<void>(std::fflush(stdout));  // or the child prints the buffered lines again
    const pid_t child = fork();
    if (child == 0) {
        if (chdir(folder.c_str()) == 0 && std::freopen("query.sql", "r", stdin) != nullptr &&
            std::freopen("time.txt", "w", stdout) != nullptr) {
            execl(program.c_str(), "duckdb", "-init", "/dev/null", "-bail", nullptr);
        }
        _exit(1);
    }
    int status = 1;
    require(waitpid(child, &status, 0) == child && status == 0, "DuckDB runs");
    std::ifstream output(folder + "/time.txt");
    std::string word;
    while (output >> word && word != "real") continue;
    double seconds = 0;
    require(static_cast<bool>(output >> seconds), "DuckDB prints its time");
    return seconds;
}

}  // namespace bench

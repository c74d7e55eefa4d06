#include <peerd/daemon/upgrade_notes.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/records/record_database.hpp>
#include <peerd/storage/changed_mounts.hpp>

#include <cstdio>
#include <filesystem>
#include <fstream>

namespace peerd {

std::vector<std::string> read_upgrade_notes(const std::string& directory) {
    namespace fs = std::filesystem;
    if (!fs::exists(directory + "/state.db")) throw_failure(failure_code::not_found, directory + " is not a daemon's state directory");
    const scratch_folder copy = launching::make_temporary_folder();
    if (!copy) throw_failure(failure_code::failed, "no temporary folder can be written", "set TMPDIR");
    for (const std::string name : {"/state.db", "/state.db-wal", "/state.db-journal"}) {
        if (fs::exists(directory + name)) fs::copy_file(directory + name, copy->path() + name);
    }
    return describe_changed_mounts(record_database(copy->path() + "/state.db", 0).load_records());
}

void print_upgrade_notes(const std::string& directory) try {
    const std::string mark = directory + "/volumes-attach";
    if (std::filesystem::exists(mark)) return;
    if (std::filesystem::exists(directory + "/state.db")) {
        for (const std::string& each : read_upgrade_notes(directory)) std::fprintf(stderr, "peerd: upgrade: %s\n", each.c_str());
    }
    const std::ofstream created(mark);
} catch (const std::exception&) {
    // Opening the records reports that.
}

}  // namespace peerd

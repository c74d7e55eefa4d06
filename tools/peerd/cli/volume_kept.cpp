// `peerd volume kept`.
#include <peerd/cli/storage_commands.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/storage/kept_access.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <filesystem>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

struct kept_source {
    observer& looking;
    covey::peer_id daemon;
    std::string id;

    kept_reply ask(kept_operation what, const std::string& path = {}, std::uint64_t position = 0) const {
        return looking.call(covey::on(daemon, {.deadline = std::chrono::minutes(5)}), use_kept_files, what, id, path, position);
    }
};

void fetch_kept_file(const kept_source& from, const kept_entry& entry, int folder, const std::string& name) {
    constexpr std::int64_t second_ns = 1'000'000'000;
    covey::util::descriptor file = volumes::open_below(folder, name, O_WRONLY | O_CREAT | O_EXCL);
    if (!file) volumes::throw_file_error("create", entry.path);
    for (std::uint64_t at = 0; at < entry.size;) {
        const covey::storage::bytes data = from.ask(kept_operation::read, entry.path, at).data;
        if (data.empty()) throw std::runtime_error("cannot fetch " + printable(entry.path) + ": it has changed");
        if (!covey::util::write_all(file.get(), data)) volumes::throw_file_error("write", entry.path);
        at += data.size();
    }
    const std::array<timespec, 2> times{{{0, UTIME_OMIT}, {entry.modified_ns / second_ns, entry.modified_ns % second_ns}}};
    futimens(file.get(), times.data());
    fchmod(file.get(), entry.mode & 0777);
    if (close(file.release()) != 0) volumes::throw_file_error("write", entry.path);
}

/// It follows no link. Returns the number of files.
std::size_t fetch_kept_folder(const kept_source& from, const std::string& target) {
    using volumes::entry_kind;
    const std::vector<kept_entry> entries = from.ask(kept_operation::list_entries).entries;
    if (!std::filesystem::create_directories(target) && !std::filesystem::is_empty(target))
        throw std::runtime_error(printable(target) + " has files already; name a new folder after the id");
    const covey::util::descriptor top = volumes::open_folder(target);
    std::size_t count = 0;
    for (const kept_entry& each : entries) {
        if (!volumes::is_contained(each.path)) throw std::runtime_error("the daemon has sent an invalid path");
        const char* const name = volumes::name_in_parent(each.path);
        const covey::util::descriptor folder = volumes::open_parent(top.get(), each.path);
        const auto kind = static_cast<entry_kind>(each.kind);
        const bool is_made = folder && (kind == entry_kind::folder ? mkdirat(folder.get(), name, each.mode | S_IRWXU) == 0
                                        : kind == entry_kind::link ? symlinkat(each.target.c_str(), folder.get(), name) == 0
                                                                   : true);
        if (!is_made) volumes::throw_file_error("create", each.path);
        if (kind == entry_kind::file) fetch_kept_file(from, each, folder.get(), name);
        count += kind != entry_kind::folder ? 1U : 0U;
    }
    return count;
}

}  // namespace

void run_volume_kept(storage_client& client, const storage_options& options) {
    nlohmann::json all = nlohmann::json::array();
    for (const covey::member& daemon : state_daemons(client.looking())) {
        if (!options.daemon.empty() && options.daemon != daemon.name() && options.daemon != to_hex(daemon_id_of(daemon))) continue;
        const kept_source source{client.looking(), daemon.id(), options.name};
        std::vector<kept_folder> folders;
        try {
            folders = source.ask(kept_operation::list_folders).folders;
        } catch (const covey::error& e) {
            std::fprintf(stderr, "peerd: warning: daemon %s is left out: %s\n", printable(daemon.name()).c_str(),
                         printable(e.what()).c_str());
        }
        for (const kept_folder& each : folders) {
            all.push_back({{"id", each.id},
                           {"job", each.job},
                           {"volume", each.volume},
                           {"time", utc_time_of(each.time_s)},
                           {"daemon", daemon.name()}});
            if (each.id != options.name) continue;
            if (options.forgets) {
                source.ask(kept_operation::remove);
                return static_cast<void>(std::printf("deleted the kept files of job %s\n", printable(each.job).c_str()));
            }
            volume_folder(each.volume);
            const std::string target = options.local.empty() ? each.volume : options.local;
            const std::size_t count = fetch_kept_folder(source, target);
            return static_cast<void>(std::printf("fetched %zu file%s into %s; free their space with: peerd volume kept %s --remove\n",
                                                 count, count == 1 ? "" : "s", printable(target).c_str(), printable(each.id).c_str()));
        }
    }
    if (!options.name.empty()) throw std::runtime_error("no running daemon keeps files under that id; `peerd volume kept` lists them");
    print_listing(all, {"id", "job", "volume", "time", "daemon"}, options.mesh.json);
}

}  // namespace peerd

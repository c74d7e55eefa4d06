#include <peerd/volumes/kept_files.hpp>

#include <peerd/bundles/program_store.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/volumes/file_copy.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>
#include <ctime>
#include <filesystem>
#include <fstream>

#include <fcntl.h>
#include <unistd.h>

namespace peerd {

namespace {

/// The file "about" has this line, and one each for the time, the job and the volume. The files are in "files".
constexpr std::string_view kept_folder_header = "covey-kept 1";

}  // namespace

std::string kept_files::keep(const std::string& job, const std::string& volume, const std::function<void(const std::string&)>& fill) const {
    std::string id = covey::util::to_hex(random_id());
    const std::string folder = m_directory + "/" + id;
    try {
        covey::detail::images::make_directories(folder + "/files");
        covey::detail::images::write_text(folder + "/about", std::string(kept_folder_header) + "\n" + std::to_string(std::time(nullptr)) +
                                                                 "\n" + job + "\n" + volume + "\n");
        fill(folder + "/files");
    } catch (const std::exception&) {
        remove_tree(folder);
        throw;
    }
    syncfs(covey::util::descriptor(open(folder.c_str(), O_RDONLY | O_CLOEXEC)).get());
    return id;
}

std::vector<kept_folder> kept_files::list() const {
    std::vector<kept_folder> all;
    std::error_code missing;
    for (const auto& each : std::filesystem::directory_iterator(m_directory, missing)) {
        std::ifstream about(each.path() / "about");
        kept_folder found{each.path().filename(), {}, {}};
        std::string header;
        if (std::getline(about, header) && header == kept_folder_header && about >> found.time_s && about.get() == '\n' &&
            std::getline(about, found.job) && std::getline(about, found.volume))
            all.push_back(std::move(found));
    }
    std::ranges::sort(all, {}, &kept_folder::time_s);
    return all;
}

void kept_files::remove(const std::string& id) const { remove_tree(m_directory + "/" + id); }

void kept_files::trim() const {
    constexpr std::int64_t lifetime_s = std::int64_t{30} * 24 * 3600;
    constexpr std::size_t max_folders = 1000;
    const std::vector<kept_folder> all = list();
    for (std::size_t i = 0; i < all.size() && (all.size() - i > max_folders || all[i].time_s < std::time(nullptr) - lifetime_s); ++i)
        remove(all[i].id);
}

kept_reply kept_files::apply(kept_operation what, const std::string& id, const std::string& path, std::uint64_t position) const {
    kept_reply reply;
    const covey::util::descriptor top = volumes::open_folder(m_directory + "/" + id + "/files");
    if (what == kept_operation::remove) {
        remove(id);
    } else if (what == kept_operation::list_entries) {
        for (const auto& [name, file] : volumes::list_folder(top.get()).files) {
            const volumes::file_entry& entry = file.entry;
            reply.entries.push_back({name, static_cast<std::uint8_t>(entry.kind), entry.mode, file.stamp[1], file.size(), entry.target});
        }
    } else {
        if (!volumes::is_contained(path) || position > INT64_MAX) throw_failure(failure_code::not_found, "there is no such kept file");
        const covey::util::descriptor file = volumes::open_below(top.get(), path, O_RDONLY | O_NONBLOCK);
        struct stat status{};
        if (!file || fstat(file.get(), &status) != 0) volumes::throw_file_error("read", path);
        reply.data.resize(std::min(volumes::chunk_bytes, static_cast<std::size_t>(status.st_size)));
        const std::int64_t count = covey::util::read_all(file.get(), reply.data, static_cast<std::int64_t>(position));
        if (count < 0) volumes::throw_file_error("read", path);
        reply.data.resize(static_cast<std::size_t>(count));
    }
    return reply;
}

}  // namespace peerd

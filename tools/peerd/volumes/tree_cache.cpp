#include <peerd/volumes/tree_cache.hpp>

#include <peerd/records/record_store.hpp>

#include <covey/process/detail/image_files.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/cgroup.hpp>
#include <covey/util/hex.hpp>

#include <ctime>
#include <filesystem>
#include <fstream>

#include <fcntl.h>

namespace peerd {

namespace {

namespace images = covey::detail::images;

/// The file "ready" of a complete tree. Its own time is that of the last use.
struct tree_record {
    std::string boot;  ///< files are not synchronized, so a tree of an earlier boot may be damaged
    std::int64_t built = 0;
    std::uint64_t bytes = 0;
    std::string prefix;
    std::int64_t used = 0;

    static std::optional<tree_record> read(const std::string& tree) {
        tree_record found;
        struct stat status{};
        std::ifstream file(tree + "/ready");
        if (!(file >> found.boot >> found.built >> found.bytes) || file.get() != '\n' || stat((tree + "/ready").c_str(), &status) != 0)
            return std::nullopt;
        std::getline(file, found.prefix, '\0');
        found.used = status.st_mtim.tv_sec * 1000 + status.st_mtim.tv_nsec / 1'000'000;
        return found;
    }
    void write(const std::string& tree) const {
        images::write_text(tree + "/next", boot + " " + std::to_string(built) + " " + std::to_string(bytes) + "\n" + prefix);
        std::filesystem::rename(tree + "/next", tree + "/ready");
    }
};

std::string short_name_for(std::string_view text) {
    return covey::util::to_hex(volumes::digest_of(covey::as_bytes_view(text))).substr(0, 32);
}
std::string files_of_tree(const std::string& tree, const std::string& prefix) {
    return tree + "/files" + (prefix.empty() ? "" : "/" + prefix);
}

}  // namespace

std::string boot_of_machine() {
    const std::string id = covey::util::read_kernel_file("/proc/sys/kernel/random/boot_id");
    return id.empty() ? covey::util::to_hex(random_id()) : id.substr(0, id.find('\n'));
}

volumes::file_set read_tree_files(const std::string& tree, std::int64_t seconds) {
    const std::string stored = images::read_text(tree + "/manifest", std::filesystem::file_size(tree + "/manifest"));
    volumes::file_set files = volumes::manifest::decode(covey::as_bytes_view(stored), tree).files;
    volumes::complete_files(files, seconds);
    return files;
}

struct tree_cache::build {
    volumes::file_set files;
    std::string path{};
    std::shared_ptr<cached_tree> tree{};
    std::optional<tree_record> record{};  ///< to be written; nothing: the tree is ready
    volumes::file_set earlier_files{};
    std::shared_ptr<cached_tree> earlier{};
    volumes::local_copy nearby{};
    covey::util::descriptor folder{};
    std::unique_ptr<space_claim> claim{};
};

std::uint64_t disk_bytes_of(const volumes::file_entry& entry) {
    constexpr std::uint64_t block_bytes = 4096;
    std::uint64_t bytes = entry.kind == volumes::entry_kind::folder ? block_bytes : 0;
    for (const volumes::file_piece& each : entry.pieces) {
        const bool is_hole = each.size == volumes::chunk_bytes && each.contents == volumes::digest_of_hole();
        if (!is_hole) bytes += each.size == volumes::file_piece::unknown_size ? block_bytes : each.size;
    }
    return (bytes + block_bytes - 1) / block_bytes * block_bytes;
}

tree_cache::tree_cache(const std::string& directory) : m_directory(images::absolute_path(directory)), m_boot(boot_of_machine()) {}

std::shared_ptr<cached_tree> tree_cache::hold(const std::string& path) {
    const std::lock_guard lock(m_mutex);
    std::shared_ptr<cached_tree> held = m_held[path].lock();
    if (!held) m_held[path] = held = std::make_shared<cached_tree>();
    return held;
}

void tree_cache::prepare(build& next, const std::string& name, const std::string& prefix) {
    const covey::byte_buffer encoded = volumes::encode_files(next.files);
    const std::string listing = covey::util::to_hex(volumes::digest_of(encoded));
    next.path = m_directory + "/" + short_name_for(name) + "/" + short_name_for(listing + m_boot + prefix);
    next.tree = hold(next.path);
    std::optional<tree_record> record = tree_record::read(next.path);
    if (record) {
        utimensat(AT_FDCWD, (next.path + "/ready").c_str(), nullptr, 0);
    } else {
        images::remove_tree(next.path);
        images::make_private_directory(m_directory);
        images::make_directories(files_of_tree(next.path, prefix));
        images::write_text(next.path + "/manifest", covey::as_text(encoded.view()));
        // A time in the past makes any write change it.
        record = next.record = tree_record{m_boot, std::time(nullptr) - 3, 0, prefix};
        next.folder = volumes::open_folder(files_of_tree(next.path, prefix));
        choose_earlier_tree(next);
    }
    if (!next.tree->layer.empty()) return;
    volumes::complete_files(next.files, record->built);
    *next.tree = {next.path + "/files", files_of_tree(next.path, prefix), std::move(next.files), record->bytes};
}

void tree_cache::choose_earlier_tree(build& next) {
    const std::string parent = images::parent_of(next.path) + "/";
    std::string path;
    tree_record latest;
    for (const std::string& name : images::names_in(parent)) {
        if (const std::optional<tree_record> found = tree_record::read(parent + name); found && found->used > latest.used) {
            latest = *found;
            path = parent + name;
        }
    }
    if (path.empty()) return;
    next.earlier = hold(path);
    try {
        next.earlier_files = read_tree_files(path, latest.built);
    } catch (const std::exception&) {
        return;  // it is damaged, or has just been evicted
    }
    using use = volumes::local_copy::use;
    next.nearby = {files_of_tree(path, latest.prefix), &next.earlier_files, latest.boot == m_boot ? use::link : use::verify};
}

/// The earlier tree goes too if the new one fits only without it.
void tree_cache::claim_for(build& next, const std::string& name) {
    const bool links = next.nearby.files != nullptr && next.nearby.how == volumes::local_copy::use::link;
    std::uint64_t all = 0, unshared = 0;
    for (const auto& [path, entry] : next.tree->files) {
        const volumes::file_entry* const earlier = links ? volumes::find_file(next.earlier_files, path) : nullptr;
        const std::uint64_t bytes = disk_bytes_of(entry);
        all += bytes;
        unshared += earlier != nullptr && entry.kind == volumes::entry_kind::file && earlier->is_same_as(entry) ? 0 : bytes;
    }
    const std::string what = "the volume " + name;
    try {
        next.claim = claim(what, m_directory, unshared);
    } catch (const no_room&) {
        next.earlier.reset();
        next.nearby = {};
        next.claim = claim(what, m_directory, all);
    }
}

std::unique_ptr<space_claim> tree_cache::claim(const std::string& what, const std::string& path, std::uint64_t bytes) {
    const std::optional<disk_space> disk = measure_disk(path), own = measure_disk(m_directory);
    if (disk && own && disk->device == own->device && disk->room() < bytes && bytes <= room()) trim(true);
    return std::make_unique<space_claim>(what, path, bytes);
}

std::uint64_t tree_cache::room() {
    std::optional<disk_space> disk = measure_disk(m_directory);
    if (!disk) return UINT64_MAX;
    const std::lock_guard lock(m_mutex);
    std::error_code missing;
    for (const auto& volume : std::filesystem::directory_iterator(m_directory, missing)) {
        for (const auto& tree : std::filesystem::directory_iterator(volume.path(), missing)) {
            const auto held = m_held.find(tree.path());
            if (held == m_held.end() || held->second.expired()) disk->free += tree_record::read(tree.path()).value_or(tree_record()).bytes;
        }
    }
    return disk->room();
}

covey::task<std::shared_ptr<const cached_tree>> tree_cache::get(const volumes::volume_store* volume, std::string name,
                                                                volumes::file_set files, std::string prefix,
                                                                volumes::transfer_progress* progress) {
    std::shared_ptr<covey::async_mutex> building;
    {
        const std::lock_guard lock(m_mutex);
        building = m_building[name].lock();
        if (!building) m_building[name] = building = std::make_shared<covey::async_mutex>();
    }
    const auto alone = co_await building->lock();
    build next{std::move(files)};
    const std::function<void()> begin = [&] {
        prepare(next, name, prefix);
        if (next.record) claim_for(next, name);
    };
    std::exception_ptr failure;
    try {
        co_await covey::blocking(begin);
        if (!next.record) co_return next.tree;
        const volumes::download_options options{next.nearby.files != nullptr ? &next.nearby : nullptr, true};
        co_await volumes::download_files(volume, &next.tree->files, next.folder.get(), options, progress);
    } catch (const std::exception&) {
        failure = std::current_exception();
    }
    if (failure && next.record) co_await covey::blocking([&next] { images::remove_tree(next.path); });
    if (failure) std::rethrow_exception(failure);
    co_await covey::blocking([&next] {
        for (const auto& [path, entry] : next.tree->files) {
            std::error_code unreadable;
            const std::uint64_t bytes =
                entry.size() ? disk_bytes_of(entry) : std::filesystem::file_size(next.tree->folder + "/" + path, unreadable);
            next.record->bytes += unreadable ? 0 : bytes;
        }
        next.tree->bytes = next.record->bytes;
        next.record->write(next.path);
    });
    co_return next.tree;
}

/// Renames them, so that nobody finds them while they are removed.
std::vector<std::string> tree_cache::take_evicted(bool evicts_all) {
    constexpr std::int64_t lifetime_s = std::int64_t{7} * 24 * 3600;
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_held, [](const auto& each) { return each.second.expired(); });
    std::erase_if(m_building, [](const auto& each) { return each.second.expired(); });
    std::vector<std::string> evicted;
    std::multimap<std::int64_t, std::pair<std::string, std::uint64_t>, std::greater<>> by_use;
    std::uint64_t used = 0;
    for (const std::string& name : images::names_in(m_directory)) {
        const std::string parent = m_directory + "/" + name;
        if (name.size() != short_name_for("").size() || images::type_of(parent) != S_IFDIR) {
            evicted.push_back(parent);  // of an earlier eviction or release
            continue;
        }
        for (const std::string& key : images::names_in(parent)) {
            const std::string tree = (parent + '/').append(key);
            const tree_record record = tree_record::read(tree).value_or(tree_record());
            by_use.emplace(record.used, std::pair(tree, record.bytes));
            used += record.bytes;
        }
        const auto held = m_held.lower_bound(parent);
        if (held == m_held.end() || !held->first.starts_with(parent)) rmdir(parent.c_str());
    }
    std::uint64_t left = used / 2 + std::filesystem::space(m_directory).available / 2;
    std::set<std::string> seen;
    for (const auto& [time_ms, tree] : by_use) {
        const bool is_last = seen.insert(images::parent_of(tree.first)).second;
        if (m_held.contains(tree.first) ||
            (is_last && !evicts_all && tree.second <= left && time_ms / 1000 > std::time(nullptr) - lifetime_s)) {
            left -= std::min(left, tree.second);
        } else {
            std::filesystem::rename(tree.first, evicted.emplace_back(m_directory + "/evicted-" + covey::util::to_hex(random_id())));
        }
    }
    return evicted;
}

void tree_cache::trim(bool evicts_all) {
    if (images::type_of(m_directory) != S_IFDIR) return;
    for (const std::string& each : take_evicted(evicts_all)) images::remove_tree(each);
}

}  // namespace peerd

#include <covey/durable/detail/manifest.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/storage/error.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

constexpr std::string_view manifest_magic = "CVYV";
constexpr std::size_t hash_bytes = 32, path_bytes_max = 4000, writers_max = 256;
/// It begins as format 2 of a manifest, so that a reader of format 1 asks for an upgrade.
constexpr std::string_view delta_header("CVYV\2\0\0\0DIFF", 12);

void write_files(byte_writer& out, const file_set& files) {
    out.varint(files.size());
    for (const auto& [path, entry] : files) {
        out.text(path);
        out.number(entry.is_executable);
        out.varint(entry.chunks.size());
        for (const std::string& hash : entry.chunks) out.raw(as_bytes_view(hash));
    }
}

/// The files are the last part of a version.
void read_files(byte_reader& in, file_set& files) {
    for (std::uint64_t count = in.varint(); count > 0; --count) {
        std::string path(in.text(path_bytes_max));
        if (!is_contained(path)) throw error(errc::bad_message, "a path leaves the folder of the volume");
        file_entry entry;
        entry.is_executable = in.number<bool>();
        for (std::uint64_t chunks = in.varint(); chunks > 0; --chunks) entry.chunks.emplace_back(as_text(in.raw(hash_bytes)));
        files.insert_or_assign(std::move(path), std::move(entry));
    }
    if (!in.empty()) throw error(errc::bad_message, "it has trailing bytes");
}

}  // namespace

const file_entry* find_file(const file_set& files, const std::string& path) {
    const auto found = files.find(path);
    return found == files.end() ? nullptr : &found->second;
}

std::vector<std::string> changed_paths(const file_set& before, const file_set& after) {
    std::vector<std::string> paths;
    for (const auto& [path, entry] : before) {
        if (!after.contains(path)) paths.push_back(path);
    }
    for (const auto& [path, entry] : after) {
        const file_entry* const old = find_file(before, path);
        if (old == nullptr || *old != entry) paths.push_back(path);
    }
    return paths;
}

bool is_contained(std::string_view path) {
    if (path.size() > path_bytes_max || path.find('\0') != path.npos) return false;
    for (std::size_t begin = 0; begin <= path.size();) {
        const std::string_view name = path.substr(begin, path.find('/', begin) - begin);
        if (name.empty() || name == "." || name == ".." || name.size() > 255) return false;
        begin += name.size() + 1;
    }
    return true;
}

void manifest::merge(const file_set& base, const file_set& local) {
    for (const std::string& path : changed_paths(base, local)) {
        files.erase(path);
        const file_entry* const entry = find_file(local, path);
        if (entry == nullptr) continue;
        for (std::size_t end = path.find('/'); end != path.npos; end = path.find('/', end + 1)) files.erase(path.substr(0, end));
        files.erase(files.lower_bound(path + '/'), files.lower_bound(path + char{'/' + 1}));
        files.emplace(path, *entry);
    }
}

bool manifest::admit(const std::string& job, std::uint64_t token) {
    if (token == 0) return true;
    const auto known = std::find_if(writers.begin(), writers.end(), [&](const auto& writer) { return writer.first == job; });
    if (known != writers.end() && known->second > token) return false;
    if (known != writers.end()) writers.erase(known);
    if (writers.size() >= writers_max) writers.erase(writers.begin());
    writers.emplace_back(job, token);
    return true;
}

byte_buffer manifest::encode() const {
    byte_buffer stored;
    byte_writer out(stored);
    write_header(out, manifest_magic);
    out.varint(writers.size());
    for (const auto& [job, token] : writers) {
        out.text(job);
        out.number(token);
    }
    write_files(out, files);
    return stored;
}

manifest manifest::decode(bytes_view stored, const std::string& name) try {
    byte_reader in(stored);
    read_header(in, manifest_magic, name);
    manifest result;
    for (std::uint64_t count = in.varint(); count > 0; --count) {
        std::string job(in.text(in.left()));
        result.writers.emplace_back(std::move(job), in.number<std::uint64_t>());
    }
    read_files(in, result.files);
    return result;
} catch (const error& e) {
    throw storage::corrupt(name + " is corrupt: " + e.what());
}

byte_buffer manifest::encode_delta(const manifest& before, const std::string& job, std::uint64_t token) const {
    std::vector<std::string> removed;
    file_set written;
    for (std::string& path : changed_paths(before.files, files)) {
        if (const file_entry* const entry = find_file(files, path)) {
            written.emplace(std::move(path), *entry);
        } else {
            removed.push_back(std::move(path));
        }
    }
    byte_buffer stored;
    byte_writer out(stored);
    out.raw(as_bytes_view(delta_header));
    out.text(job);
    out.number(token);
    out.varint(removed.size());
    for (const std::string& path : removed) out.text(path);
    write_files(out, written);
    return stored;
}

bool manifest::is_delta(bytes_view stored) noexcept { return as_text(stored).starts_with(delta_header); }

void manifest::apply_delta(bytes_view stored, const std::string& name) try {
    byte_reader in(stored);
    in.raw(delta_header.size());
    const std::string job(in.text(in.left()));
    admit(job, in.number<std::uint64_t>());
    for (std::uint64_t count = in.varint(); count > 0; --count) files.erase(std::string(in.text(path_bytes_max)));
    read_files(in, files);
} catch (const error& e) {
    throw storage::corrupt(name + " is corrupt: " + e.what());
}

}  // namespace covey::durable::detail

#include <peerd/storage/transfer.hpp>

#include <peerd/records/record_store.hpp>

#include <covey/durable/detail/support.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/files.hpp>

#include <atomic>
#include <filesystem>
#include <functional>
#include <set>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

using covey::durable::detail::file_entry;
using transfers = std::vector<std::function<covey::task<void>()>>;
/// All blocking steps have one type, which keeps the program small.
using blocking_step = const std::function<void()>;

covey::task<void> run_lane(const transfers& all, std::atomic<std::size_t>& next) {
    for (std::size_t i = next++; i < all.size(); i = next++) co_await all[i]();
}

covey::task<void> run_transfers(transfers all) {
    constexpr std::size_t lane_count = 4;
    std::atomic<std::size_t> next{0};
    std::vector<covey::task<void>> lanes(lane_count);
    for (covey::task<void>& lane : lanes) lane = run_lane(all, next);
    co_await covey::when_all(std::move(lanes));
}

/// Blocks.
class chunk_reader {
public:
    explicit chunk_reader(const std::string& path) : m_path(path), m_file(open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC)) {
        if (!m_file || fstat(m_file.get(), &m_status) != 0) throw_for_file("read", path);
        m_left = static_cast<std::size_t>(m_status.st_size);
    }

    bool is_executable() const noexcept { return (m_status.st_mode & S_IXUSR) != 0; }
    bool is_at_end() const noexcept { return m_left == 0; }

    void read(covey::storage::bytes& chunk) {
        chunk.resize(std::min(m_left, covey::durable::detail::chunk_bytes));
        m_left -= chunk.size();
        struct stat now{};
        const std::int64_t count = covey::util::read_all(m_file.get(), chunk);
        if (count < 0 || fstat(m_file.get(), &now) != 0) throw_for_file("read", m_path);
        if (count != std::ssize(chunk) || now.st_size != m_status.st_size || now.st_mtim.tv_sec != m_status.st_mtim.tv_sec ||
            now.st_mtim.tv_nsec != m_status.st_mtim.tv_nsec)
            throw std::runtime_error("cannot store " + m_path + ": it is being written");
    }

private:
    const std::string& m_path;
    covey::util::descriptor m_file;
    struct stat m_status{};
    std::size_t m_left = 0;
};

/// Unlike util::replacement it does not wait for the disk, and suits names of any length. Blocks.
class arriving_file {
public:
    arriving_file(const std::string& path, bool is_executable) : m_path(path) {
        const std::filesystem::path folder = std::filesystem::absolute(path).parent_path();
        std::filesystem::create_directories(folder);
        m_temporary = folder / (".covey-" + covey::util::to_hex(random_id()));
        m_file = covey::util::descriptor(open(m_temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, is_executable ? 0777 : 0666));
        if (!m_file) throw_for_file("create", path);
    }
    arriving_file(const arriving_file&) = delete;
    arriving_file& operator=(const arriving_file&) = delete;
    ~arriving_file() {
        if (!m_temporary.empty()) unlink(m_temporary.c_str());
    }

    void append(covey::bytes_view data) const {
        if (!covey::util::write_all(m_file.get(), data)) throw_for_file("write", m_path);
    }
    void finish() {
        const timespec times[2] = {{0, UTIME_OMIT}, {std::time(nullptr) - 3, 0}};
        if (futimens(m_file.get(), times) != 0 || close(m_file.release()) != 0 || rename(m_temporary.c_str(), m_path.c_str()) != 0)
            throw_for_file("write", m_path);
        m_temporary.clear();
    }

private:
    const std::string& m_path;
    std::string m_temporary;
    covey::util::descriptor m_file;
};

covey::task<void> upload_file(const volume_store& volume, const std::set<std::string>& stored, const std::string& source,
                              file_entry& entry) {
    std::optional<chunk_reader> file;
    covey::storage::bytes chunk;
    blocking_step read = [&] {
        if (!file) entry = {file.emplace(source).is_executable(), {}};
        file->read(chunk);
        if (!chunk.empty()) entry.chunks.push_back(covey::durable::detail::sha256(chunk));
    };
    do {
        co_await covey::blocking(read);
        if (!chunk.empty() && !stored.contains(entry.chunks.back())) co_await volume.write_chunk(entry.chunks.back(), chunk);
    } while (!file->is_at_end());
}

covey::task<void> download_file(const volume_store& volume, const std::string& path, const std::string& target) {
    const file_entry& entry = volume.files().at(path);
    std::optional<arriving_file> file;
    covey::storage::bytes chunk;
    std::size_t next = 0;
    blocking_step write = [&] {
        if (!file) file.emplace(target, entry.is_executable);
        file->append(std::exchange(chunk, {}));
        if (++next >= entry.chunks.size()) file->finish();
    };
    do {
        if (!entry.chunks.empty()) chunk = co_await volume.read_chunk(entry.chunks[next], path);
        co_await covey::blocking(write);
    } while (next < entry.chunks.size());
}

}  // namespace

void throw_for_file(const char* verb, const std::string& path) {
    const int code = errno;
    throw std::system_error(code, std::generic_category(), std::string("cannot ") + verb + " " + path);
}

covey::task<void> upload_files(const volume_store& volume, const local_files& sources, file_set& files) {
    std::set<std::string> stored;
    for (const auto& each : volume.files()) stored.insert(each.second.chunks.begin(), each.second.chunks.end());
    transfers all;
    for (const auto& each : sources)
        all.emplace_back([&, source = &each.second, entry = &files[each.first]] { return upload_file(volume, stored, *source, *entry); });
    co_await run_transfers(std::move(all));
}

covey::task<void> download_files(const volume_store& volume, const local_files& targets) {
    transfers all;
    for (const auto& each : targets) all.emplace_back([&] { return download_file(volume, each.first, each.second); });
    return run_transfers(std::move(all));
}

covey::task<void> remove_keys(const covey::storage::store& store, const std::vector<std::string>& keys) {
    transfers all;
    for (const std::string& key : keys) all.emplace_back([&] { return store.remove(key); });
    return run_transfers(std::move(all));
}

}  // namespace peerd

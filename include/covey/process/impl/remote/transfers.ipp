// Files into and out of a sandbox. Its agent opens them, so a link that a command has planted leads nowhere on the host.
#include <covey/process/impl/remote/handles.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/text.hpp>

#include <fcntl.h>
#include <sys/stat.h>

#include <filesystem>
#include <system_error>

namespace covey::detail::processes {
namespace {

constexpr std::uint32_t plain_mode = 0644, executable_mode = 0755;

[[noreturn]] void fail_transfer(const char* verb, const std::string& path, const std::string& cause) {
    throw sandbox_error(std::string("cannot ") + verb + " " + util::printable(path, 300) + ": " + cause);
}

command transfer_of(const std::string& path) {
    if (path.empty()) throw error(errc::bad_argument, "a file of a sandbox needs a path");
    return command(path).grace(duration::zero());
}

/// Returns the output that is left.
task<std::string> finish_transfer(std::shared_ptr<link> running, const char* verb) {
    command_result result = co_await run_to_end(running);
    if (result.status.ok()) co_return std::move(result.output);
    if (result.status.reason == end_reason::too_much_output) fail_transfer(verb, running->name(), "it is larger than max_bytes");
    fail_transfer(verb, running->name(), result.errors.empty() ? result.status.describe() : error_tail(result.errors));
}

task<std::string> transfer_whole(actor<sandbox_actor> there, command what, file_transfer transfer) {
    const std::shared_ptr<link> running = co_await start_inside(there, std::move(what), false, transfer);
    co_return co_await finish_transfer(running, transfer.what == action::read_file ? "read" : "write");
}

task<void> discarding(task<std::string> work) { co_await std::move(work); }

task<void> upload_file(actor<sandbox_actor> there, std::string local_path, std::string path) {
    descriptor file;
    struct stat status{};
    co_await blocking([&] {
        file = descriptor(::open(local_path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
        if (!file || ::fstat(file.get(), &status) != 0) fail_transfer("upload", local_path, std::generic_category().message(errno));
        if (!S_ISREG(status.st_mode)) fail_transfer("upload", local_path, "not a regular file");
    });
    const file_transfer transfer{action::write_file, (status.st_mode & S_IXUSR) != 0 ? executable_mode : plain_mode,
                                 static_cast<std::uint64_t>(status.st_size)};
    const std::shared_ptr<link> running = co_await start_inside(there, transfer_of(path), true, transfer);
    const auto read_piece = [&] {
        std::string piece(std::min<std::size_t>(transfer.bytes + 1, 1 << 20), '\0');
        const std::int64_t size = util::read_all(file.get(), std::as_writable_bytes(std::span(piece)));
        if (size < 0) fail_transfer("upload", local_path, std::generic_category().message(errno));
        piece.resize(static_cast<std::size_t>(size));
        return piece;
    };
    for (bool is_open = true; is_open;) {
        std::string piece = co_await blocking(read_piece);
        if (piece.empty()) break;
        is_open = co_await running->write(std::move(piece), false);
    }
    co_await finish_transfer(running, "write");
}

/// Returns the endings to append to both paths: one empty text for a file. That of an empty folder ends with a slash.
std::vector<std::string> files_to_upload(const std::string& local_path) {
    namespace fs = std::filesystem;
    std::vector<std::string> endings;
    try {
        if (!fs::is_directory(local_path)) return {""};
        if (fs::is_empty(local_path)) return {"/"};
        for (const fs::directory_entry& each : fs::recursive_directory_iterator(local_path)) {
            if (each.is_symlink()) fail_transfer("upload", each.path(), "it is a symbolic link; upload its target, or an archive");
            if (each.is_directory() && !fs::is_empty(each)) continue;
            endings.push_back("/" + each.path().lexically_relative(local_path).string() + (each.is_directory() ? "/" : ""));
        }
    } catch (const fs::filesystem_error& failure) {
        fail_transfer("upload", local_path, failure.what());
    }
    return endings;
}

task<void> upload_files(actor<sandbox_actor> there, std::string local_path, std::string path) {
    const std::vector<std::string> endings = co_await blocking([&] { return files_to_upload(local_path); });
    for (const std::string& each : endings) {
        task<void> uploading = each.ends_with('/')
                                   ? discarding(transfer_whole(there, transfer_of(path + each), {.what = action::make_folder}))
                                   : upload_file(there, local_path + each, path + each);
        co_await std::move(uploading);
    }
}

task<void> download_file(actor<sandbox_actor> there, std::string path, std::string local_path, std::uint64_t max_bytes) {
    std::optional<util::replacement> file;
    std::string piece;
    try {
        co_await blocking([&] { file.emplace(local_path); });
        const std::shared_ptr<link> running = co_await start_inside(there, transfer_of(path), true, {.what = action::read_file});
        const auto append = [&] { file->write(piece); };
        for (std::uint64_t total = 0;;) {
            piece = co_await running->read(false);
            if (piece.empty()) break;
            total += piece.size();
            if (total > max_bytes) fail_transfer("read", path, "it is larger than max_bytes");
            co_await blocking(append);
        }
        co_await finish_transfer(running, "read");
        co_await blocking([&] { file->commit(); });
    } catch (const std::system_error& failure) {
        fail_transfer("download", path, failure.what());
    }
}

}  // namespace
}  // namespace covey::detail::processes

namespace covey {

task<void> sandbox::write_file(const std::string& path, std::string contents, bool is_executable) const {
    using namespace detail::processes;
    const file_transfer transfer{action::write_file, is_executable ? executable_mode : plain_mode, contents.size()};
    return discarding(transfer_whole(m_actor, transfer_of(path).input(std::move(contents)), transfer));
}

task<std::string> sandbox::read_file(const std::string& path, std::uint64_t max_bytes) const {
    using namespace detail::processes;
    return transfer_whole(m_actor, transfer_of(path).max_output(max_bytes), {.what = action::read_file});
}

task<void> sandbox::upload(std::string local_path, std::string path) const {
    if (path.empty()) throw error(errc::bad_argument, "sandbox::upload needs a path; \".\" is /sandbox");
    return detail::processes::upload_files(m_actor, std::move(local_path), std::move(path));
}

task<void> sandbox::download(std::string path, std::string local_path, std::uint64_t max_bytes) const {
    return detail::processes::download_file(m_actor, std::move(path), std::move(local_path), max_bytes);
}

}  // namespace covey

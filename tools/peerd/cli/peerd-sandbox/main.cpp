// peerd-sandbox OPTION=VALUE... -- PROGRAM [ARGUMENTS]: the work of `peerd sandbox`, which has checked the options.
#include <covey/net/key.hpp>
#include <covey/peer.hpp>
#include <covey/process.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/files.hpp>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <map>
#include <stdexcept>
#include <system_error>

#include <poll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

namespace {

namespace fs = std::filesystem;

struct sandbox_request {
    std::map<std::string, std::vector<std::string>> options;
    std::vector<std::string> argv;

    std::uint32_t number(const char* name, std::uint32_t usual) {
        return options[name].empty() ? usual : static_cast<std::uint32_t>(std::stoul(options[name].back(), nullptr, 0));
    }
};

sandbox_request read_request(const std::vector<std::string>& words) {
    sandbox_request request;
    const auto end = std::ranges::find(words, "--");
    for (auto each = words.begin(); each != end; ++each)
        request.options[each->substr(0, each->find('='))].push_back(each->substr(each->find('=') + 1));
    if (end == words.end() || request.options["image"].empty()) throw std::invalid_argument("peerd-sandbox is started by `peerd sandbox`");
    request.argv.assign(end + 1, words.end());
    return request;
}

covey::image image_of(sandbox_request& request) {
    covey::image made = covey::image::from(request.options["image"].back());
    for (const std::string& each : request.options["conda"]) made = made.conda({"--file", fs::absolute(each).string()});
    for (const std::string& each : request.options["pip"]) made = made.pip({"--requirement", fs::absolute(each).string()});
    return made;
}

covey::command command_of(sandbox_request& request) {
    covey::command made(request.argv);
    for (const std::string& each : request.options["env"]) {
        const std::size_t equals = each.find('=');
        const char* const value = equals != std::string::npos ? each.c_str() + equals + 1 : std::getenv(each.c_str());
        if (value == nullptr)
            throw std::invalid_argument("--env " + each + " has nothing to copy, because it is not set here; export it, or give a value");
        made = made.variable(each.substr(0, equals), value);
    }
    return made;
}

/// A relative path that stays below the current folder is kept, and any other becomes its last name.
std::string name_on_other_side(const std::string& path) {
    const fs::path given = fs::path(path).lexically_normal();
    if (given.is_relative() && !given.empty() && *given.begin() != "..") return given;
    return (given.has_filename() ? given : given.parent_path()).filename();
}

/// Returns pairs of a source and its destination. The command's script comes first, so that the others can replace it.
std::vector<std::pair<std::string, std::string>> uploads_of(sandbox_request& request) {
    std::vector<std::pair<std::string, std::string>> all;
    for (const std::string& option : request.options["files"]) {
        const std::size_t split = fs::exists(option) ? std::string::npos : option.rfind('=');
        const std::string source = option.substr(0, split);
        if (!fs::exists(source)) throw std::runtime_error("--files " + source + ": no such file or directory");
        std::string name = split == std::string::npos ? name_on_other_side(source) : option.substr(split + 1);
        if (name.ends_with('/') && !fs::is_directory(source)) name += fs::path(source).filename();
        if (!fs::is_directory(source) && std::ranges::any_of(all, [&name](const auto& each) { return each.second == name; }))
            throw std::runtime_error("two --files have the same destination, " + name + "; use SOURCE=DESTINATION");
        all.emplace_back(source, name);
    }
    for (const std::string& script : request.options["script"]) {
        if (!fs::is_regular_file(script)) continue;
        all.emplace(all.begin(), script, name_on_other_side(script));
        *std::ranges::find(request.argv, script) = "./" + all[0].second;
    }
    return all;
}

covey::task<void> copy_output(covey::stream<std::string> pieces, int fd) {
    while (const std::optional<std::string> piece = co_await pieces.next()) {
        const int error = co_await covey::blocking([&] { return covey::util::write_all(fd, covey::as_bytes_view(*piece)) ? 0 : errno; });
        if (error != 0) throw std::system_error(error, std::generic_category(), "cannot write the output");
    }
}

/// Returns an empty text at the end of the input or of the program.
std::string read_input(const std::atomic<bool>& has_ended) {
    for (pollfd input{STDIN_FILENO, POLLIN, 0}; !has_ended;) {
        if (poll(&input, 1, 50) <= 0) continue;
        std::string piece(64 << 10, '\0');
        piece.resize(static_cast<std::size_t>(std::max<ssize_t>(read(STDIN_FILENO, piece.data(), piece.size()), 0)));
        return piece;
    }
    return {};
}

covey::task<void> copy_input(covey::process to, const std::atomic<bool>* has_ended) {
    try {
        for (bool is_open = true; is_open;) {
            std::string piece = co_await covey::blocking([has_ended] { return read_input(*has_ended); });
            if (piece.empty()) break;
            is_open = co_await to.write(std::move(piece));
        }
        co_await to.close_input();
    } catch (const covey::process_error&) {
        // The sandbox has ended, and the program's status says why.
    }
}

covey::task<void> wait_for_program(covey::process running, covey::exit_status* status, std::atomic<bool>* has_ended) {
    std::exception_ptr failure;
    try {
        constexpr covey::stream_end end = covey::stream_end::unchecked;
        co_await covey::when_all(copy_output(running.output(end), STDOUT_FILENO), copy_output(running.errors(end), STDERR_FILENO));
        *status = co_await running.wait();
    } catch (...) {
        failure = std::current_exception();
    }
    *has_ended = true;
    if (failure) std::rethrow_exception(failure);
}

covey::task<bool> download_file(covey::sandbox box, std::string path) {
    try {
        const fs::path local = name_on_other_side(path);
        if (local.has_parent_path()) fs::create_directories(local.parent_path());
        co_await box.download(path, local.string());
        co_return true;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "peerd: --output %s: %s\n", path.c_str(), e.what());
    }
    co_return false;
}

covey::task<std::optional<covey::process>> start_program(covey::sandbox box, covey::command what) {
    try {
        co_return co_await box.start(what);
    } catch (const covey::sandbox_error&) {
        throw;
    } catch (const covey::process_error& e) {
        std::fprintf(stderr, "peerd: %s\n", e.what());
    }
    co_return std::nullopt;
}

covey::task<int> run_request(sandbox_request request, covey::image image, covey::peer_id here) {
    constexpr int timed_out = 124, not_started = 127;
    covey::sandbox_options options{.target = here};
    options.cores = request.number("cpus", 0);
    options.memory_mib = request.number("memory-mib", 0);
    const std::chrono::seconds time_limit(request.number("time-limit", 300));
    options.timeout = time_limit + std::chrono::minutes(10);  // for the files
    options.max_processes = request.number("max-processes", options.max_processes);
    options.disk_mib = request.number("disk-mib", options.disk_mib);
    options.host_network = !request.options["host-network"].empty();
    const auto uploads = uploads_of(request);
    const covey::command what = command_of(request).timeout(time_limit);  // uploads_of has changed its script's path
    const covey::sandbox box = co_await covey::sandbox::create(image, options);
    for (const auto& each : uploads) co_await box.upload(each.first, each.second);
    const std::optional<covey::process> started = co_await start_program(box, what);
    if (!started) co_return not_started;
    const covey::process& running = *started;
    covey::exit_status status;
    std::atomic<bool> has_ended{false};
    co_await covey::when_all(wait_for_program(running, &status, &has_ended), copy_input(running, &has_ended));
    int code = status.reason == covey::end_reason::timed_out ? timed_out : status.code;
    if (status.reason != covey::end_reason::finished) std::fprintf(stderr, "peerd: the program was ended: %s\n", status.describe().c_str());
    for (const std::string& each : request.options["output"]) {
        if (!co_await download_file(box, each) && code == 0) code = 1;
    }
    co_await box.stop();
    co_return code;
}

/// The peer listens on loopback, which a sandbox may share. So it has a key that nobody else knows.
covey::util::descriptor make_private_key() {
    covey::util::descriptor file(memfd_create("covey-key", MFD_CLOEXEC));
    const std::string key = covey::net::cluster_key::generate().to_text();
    if (!file || fchmod(file.get(), S_IRUSR) != 0 || !covey::util::write_all(file.get(), covey::as_bytes_view(key)))
        throw std::system_error(errno, std::generic_category(), "cannot make a key");
    return file;
}

}  // namespace

int main(int argc, char** argv) {
    try {
        sandbox_request request = read_request({argv + 1, argv + argc});
        const covey::image image = image_of(request);
        const covey::prepared_image held = covey::prepare_image(image, {.progress_fd = STDERR_FILENO, .checks_registry = true});
        const covey::util::descriptor key = make_private_key();
        covey::peer_config config;
        config.memory_mib = covey::machine_memory_mib();  // --memory-mib is reserved from it
        config.key_file = "/proc/self/fd/" + std::to_string(key.get());
        covey::peer self(config);
        return self.run(run_request(std::move(request), image, self.id()));
    } catch (const std::exception& e) {
        std::fprintf(stderr, "peerd: %s\n", e.what());
        return 1;
    }
}

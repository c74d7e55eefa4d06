#include <peerd/remote/bundle_transfer.hpp>

#include <peerd/launch/job.hpp>
#include <peerd/remote/deploy.hpp>
#include <peerd/remote/image.hpp>
#include <peerd/remote/job_host.hpp>
#include <peerd/remote/workspace.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>

#include <cstdio>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <stdexcept>

#include <unistd.h>

namespace peerd {

/// Returns the newest manifest format that this daemon opens.
std::uint32_t bundle_format() { return bundle_manifest::max_version; }

namespace {

/// What the program of a peer has to be told by its launcher here, and would otherwise be as it is on the other machine.
constexpr const char* variables_of_a_job[] = {"COVEY_ALLOW_UNENCRYPTED_RDMA", "COVEY_LOG", "COVEY_PROFILE", "COVEY_MEMBERSHIP",
                                              "COVEY_BUSY_POLL"};

covey::stream<std::string> pieces_of_blob(const bundle::blob& blob) {
    constexpr std::uint64_t max_piece_bytes = 64 << 10;
    std::ifstream file;
    if (!blob.path.empty()) file.open(blob.path, std::ios::binary);
    for (std::uint64_t at = 0; at < blob.bytes; at += max_piece_bytes) {
        std::string piece(std::min(max_piece_bytes, blob.bytes - at), '\0');
        if (blob.path.empty()) {
            blob.data.copy(piece.data(), piece.size(), at);
        } else if (!file.read(piece.data(), std::ssize(piece))) {
            throw std::runtime_error("cannot read " + blob.path + ", or it has changed while it was sent");
        }
        co_yield covey::moved(piece);
    }
}

/// Returns 0 for a daemon that predates bundles.
covey::task<std::uint32_t> bundle_format_of(covey::peer_id daemon) {
    try {
        co_return co_await covey::remote(covey::on(daemon), bundle_format);
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::unknown_function) throw;
    }
    co_return 0;
}

/// Finds a program that the image, if there is one, does not have.
std::string local_path_of(const std::string& program, const bundle_options& options) {
    try {
        return path_of(program);
    } catch (start_failure& failure) {
        const std::string missing = program + ": no such program";
        if (options.has_image() && failure.what.starts_with(missing))
            failure.what.insert(missing.size(), " in the image or on this machine");
        throw;
    }
}

}  // namespace

std::string path_of(const std::string& program) {
    std::string found;
    if (program.find('/') != std::string::npos) {
        found = program;
    } else {
        const char* const path = std::getenv("PATH");
        std::istringstream folders(path != nullptr ? path : "/usr/bin:/bin");
        for (std::string folder; found.empty() && std::getline(folders, folder, ':');) {
            const std::string candidate = folder.append("/").append(program);
            if (access(candidate.c_str(), X_OK) == 0 && !std::filesystem::is_directory(candidate)) found = candidate;
        }
    }
    if (found.empty() || access(found.c_str(), F_OK) != 0)
        throw start_failure{program + ": no such program" + (found.empty() ? "; for one in this folder write ./" + program : ""), 127};
    if (access(found.c_str(), X_OK | R_OK) != 0 || std::filesystem::is_directory(found))
        throw start_failure{program + ": not an executable file (try chmod +x)", 126};
    return found;
}

bundle collect_program(const std::string& name, const bundle_options& options) {
    bundle_options complete = options;
    if (options.has_image()) complete.built = build_image(options);
    const std::string command = complete.built ? program_in_image(*complete.built, name) : "";
    return command.empty() ? collect_bundle(local_path_of(name, options), complete) : collect_image_bundle(command, complete);
}

int use_local_image(job_options& job, bundle_options& options, bool has_other_hosts) {
    if (!options.has_image()) return 0;
    try {
        options.built = build_image(options);
        const std::string command = program_in_image(*options.built, job.argv[0]);
        const std::string file = command.empty() ? std::filesystem::absolute(local_path_of(job.argv[0], options)).string() : command;
        // A program that was compiled for this machine needs the image only elsewhere.
        const bool has_packages = !options.conda.empty() || !options.pip.empty();
        if (has_other_hosts && command.empty() && !has_packages && covey::detail::images::read_text(file, 4) == "\177ELF") return 0;
        const auto folder = std::make_shared<const workspace>(file, !command.empty(), options);
        job.adjust = [folder](program& what) { folder->apply(what); };
        return 0;
    } catch (const start_failure& failure) {
        std::fprintf(stderr, "peerd: %s\n", failure.what.c_str());
        return failure.exit_code;
    }
}

std::vector<std::string> job_environment(const std::vector<std::string>& given) {
    std::vector<std::string> all;
    for (const char* const name : variables_of_a_job) {
        if (const char* const value = std::getenv(name)) all.push_back(std::string(name) + "=" + value);
    }
    for (const std::string& each : given) {
        const char* const value = each.find('=') == std::string::npos ? std::getenv(each.c_str()) : nullptr;
        if (value != nullptr) {
            all.push_back(each + "=" + value);
        } else if (each.find('=') != std::string::npos) {
            all.push_back(each);
        }
    }
    return all;
}

covey::task<sent_bundle> send_bundle(covey::peer_id to, const bundle& what) {
    constexpr std::uint64_t min_reported_bytes = 32 << 20;
    const std::uint32_t format = co_await bundle_format_of(to);
    const bool is_whole = format >= what.version;
    if (!is_whole && what.version > 1)
        throw std::runtime_error("this peerd is too old for --conda, --pip and the programs of an image; upgrade it");
    if (!is_whole && what.has_files) throw std::runtime_error("this peerd is too old for --files, --working-dir and --image; upgrade it");
    sent_bundle sent;
    sent.hash = is_whole ? what.hash : what.program;
    for (const bundle::blob& each : what.blobs) {
        if (!is_whole && each.hash != what.program) continue;
        const bool is_there = co_await covey::remote(covey::on(to), has_program, each.hash);
        if (is_there) continue;
        if (what.image && each.bytes >= min_reported_bytes)
            std::fprintf(stderr, "image: sending %.0f MiB\n", static_cast<double>(each.bytes) / (1 << 20));
        covey::stream<std::string> pieces = pieces_of_blob(each);
        co_await covey::remote(covey::on(to), take_program, each.hash, each.bytes, std::move(pieces));
        sent.bytes += each.bytes;
    }
    co_return sent;
}

covey::task<void> add_workspace(program_store& store, std::string hash, launch_options& launch) {
    const auto open = [&] { return std::make_shared<const workspace>(store, hash); };
    const std::shared_ptr<const workspace> folder = co_await covey::blocking(open);
    launch.adjustments.emplace_back([folder](program& what, std::uint32_t) { folder->apply(what); });
}

}  // namespace peerd

template struct covey::expose<peerd::bundle_format>;

#include <peerd/hosting/bundle_transfer.hpp>

#include <peerd/bundles/workspace.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/job_host.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>

#include <cstdio>
#include <fstream>
#include <stdexcept>

namespace peerd {

/// Returns the newest manifest format that this daemon opens.
std::uint32_t bundle_format() { return bundle_manifest::max_version; }

namespace {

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

}  // namespace

covey::task<std::uint32_t> bundle_format_of(covey::peer_id daemon) {
    try {
        co_return co_await covey::remote(covey::on(daemon), bundle_format);
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::unknown_function) throw;
    }
    co_return 0;
}

covey::task<sent_bundle> send_bundle(covey::peer_id to, const bundle& what) {
    constexpr std::uint64_t min_reported_bytes = 32 << 20;
    const std::uint32_t format = co_await bundle_format_of(to);
    const bool is_whole = format >= what.version;
    if (!is_whole && what.version > 2) {
        throw std::runtime_error(
            "this peerd is too old for links that lead outside the job's files, nowhere or in a cycle; upgrade it, or --exclude them");
    }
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
    const auto open = [&] {
        if (!launch.folder) launch.folder = std::make_shared<const workspace>(store, hash, launch.layout);
        for (const std::string& each : launch.folder->warnings()) {
            if (launch.log) launch.log(each);
        }
        // An image's /tmp has a short path wherever it is, so it can be on the disk that was chosen for programs.
        if (!launch.folder->has_fixed_path()) launch.scratch = launching::make_temporary_folder();
        if (!launch.scratch) launch.scratch = std::make_shared<const scratch_directory>(store.workspaces());
    };
    co_await covey::blocking(open);
}

}  // namespace peerd

template struct covey::expose<peerd::bundle_format>;

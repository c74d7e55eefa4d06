#include <peerd/hosting/bundle_transfer.hpp>

#include <peerd/bundles/workspace.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/job_host.hpp>

#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <set>
#include <stdexcept>
#include <string_view>
#include <vector>

namespace peerd {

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
        co_yield std::move(piece);
    }
}

covey::task<bool> has_blob(covey::peer_id daemon, std::string hash) {
    co_return co_await covey::remote(covey::on(daemon), has_program, hash);
}

/// Returns the blobs that a daemon lacks, in order. It asks about many at once, because each question takes a round trip.
covey::task<std::vector<const bundle::blob*>> missing_blobs(covey::peer_id daemon, std::vector<const bundle::blob*> blobs) {
    constexpr std::size_t max_questions = 32;
    std::vector<const bundle::blob*> missing;
    for (std::size_t first = 0; first < blobs.size(); first += max_questions) {
        std::vector<covey::task<bool>> questions;
        for (std::size_t i = first; i < std::min(blobs.size(), first + max_questions); ++i)
            questions.push_back(has_blob(daemon, blobs[i]->hash));
        const std::vector<bool> answers = co_await covey::when_all(std::move(questions));
        for (std::size_t i = 0; i < answers.size(); ++i) {
            if (!answers[i]) missing.push_back(blobs[first + i]);
        }
    }
    co_return missing;
}

}  // namespace

covey::task<std::uint64_t> send_bundle(covey::peer_id to, const bundle& what) {
    constexpr std::uint64_t min_reported_bytes = 32 << 20;
    std::vector<const bundle::blob*> distinct;
    std::set<std::string_view> hashes;
    for (const bundle::blob& each : what.blobs) {
        if (hashes.insert(each.hash).second) distinct.push_back(&each);
    }
    const std::vector<const bundle::blob*> missing = co_await missing_blobs(to, std::move(distinct));
    std::uint64_t sent = 0;
    for (const bundle::blob* const blob : missing) {
        const bundle::blob& each = *blob;
        if (what.image && each.bytes >= min_reported_bytes)
            std::fprintf(stderr, "image: sending %.0f MiB\n", static_cast<double>(each.bytes) / (1 << 20));
        co_await covey::remote(covey::on(to), take_program, each.hash, each.bytes, pieces_of_blob(each));
        sent += each.bytes;
    }
    co_return sent;
}

covey::task<void> add_workspace(program_store& store, std::string hash, launch_options& launch) {
    co_await covey::blocking([&] {
        if (!launch.folder) launch.folder = std::make_shared<const workspace>(store, hash, launch.layout);
        for (const std::string& each : launch.folder->warnings()) {
            if (launch.log) launch.log(each);
        }
        // An image's /tmp has a short path wherever it is, so it can be on the disk that was chosen for programs.
        if (!launch.folder->has_fixed_path()) launch.scratch = launching::make_temporary_folder();
        if (!launch.scratch) launch.scratch = std::make_shared<const scratch_directory>(store.workspaces());
    });
}

}  // namespace peerd

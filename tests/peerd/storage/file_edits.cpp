// Commits of a large file that changes in part, against its bytes in memory.
#include <cluster/process.hpp>

#include <covey/core/random.hpp>
#include <covey/durable/detail/file_edits.hpp>
#include <covey/durable/detail/volume_prune.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/sched/default_pool.hpp>

#include <catch2/catch.hpp>

#include <filesystem>

namespace covey_test_file_edits {

using namespace covey::durable::detail;
using covey::sync_wait;

struct scene {
    void overwrite(std::size_t at, std::size_t count) {
        text.resize(std::max(text.size(), at + count));
        for (std::size_t i = 0; i < count; i += 64) text[at + i] = static_cast<char>(text[at + i] + 1 + static_cast<int>(dice.below(200)));
    }

    /// Returns the bytes that it has stored.
    std::uint64_t commit() {
        const file_entry entry{entry_kind::file, 0644, file_time{++commits, 0}};
        const local_changes changes{{"db", {entry, folder.write("source", text), text.size(), local_change::source_state::copied}}};
        transfer_progress progress;
        volume_upload upload(volume, changes, [](const std::string&) { return nullptr; }, progress);
        sync_wait(upload.stage());
        sync_wait(upload.publish());
        return progress.stored();
    }

    void require_same_file() {
        const std::string target = folder.file("fetched");
        std::filesystem::remove_all(target);
        std::filesystem::create_directory(target);
        transfer_progress progress;
        sync_wait(download_files(&volume, &volume.files(), open_folder(target).get(), {}, &progress));
        REQUIRE((covey_test::read_file(target + "/db") == text));
    }

    covey_test::temporary_directory folder;
    volume_store volume{covey::storage::store::open(folder.file("storage"))};
    covey::random_source dice{3};
    std::string text;
    std::int64_t commits = 0;
};

TEST_CASE_METHOD(scene, "a commit of a database stores about the pages that have changed") {
    overwrite(0, chunk_bytes + (3 << 20) + 4096);
    commit();
    for (int i = 0; i < 6; ++i) {
        overwrite(0, 100);
        overwrite(dice.below(text.size() - 4096), 4096);
        overwrite(text.size() - 4096, 8192);
        CHECK(commit() <= std::uint64_t{6} * edit_bytes);
    }
    require_same_file();
    overwrite(0, text.size());
    commit();
    CHECK(volume.files().at("db").pieces.size() <= 3);
}

TEST_CASE_METHOD(scene, "any edits of a file, with prunes and restores between them, give its bytes back") {
    const std::function<std::vector<std::uint64_t>()> no_pins = [] { return std::vector<std::uint64_t>(); };
    overwrite(0, 1 << 20);
    commit();
    for (int step = 0; step < 40; ++step) {
        const std::string before = text;
        const std::uint64_t version = volume.version();
        if (dice.chance(0.2)) text.resize(dice.below(2 << 20));
        overwrite(dice.below(text.size() + 1), 1 + dice.below(dice.chance(0.3) ? 600'000 : 5000));
        commit();
        require_same_file();
        if (!dice.chance(0.3)) continue;
        sync_wait(prune_volume(&volume, 2, &no_pins));
        if (dice.chance(0.5) && sync_wait(volume.read_version(version))) {
            sync_wait(restore_version(&volume, version));
            sync_wait(prune_volume(&volume, 1, &no_pins));
            text = before;
        }
        require_same_file();
    }
}

}  // namespace covey_test_file_edits

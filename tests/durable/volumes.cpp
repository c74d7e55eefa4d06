// The parts of volumes that peerd's tests cannot steer: the order of commits and prunes, and damaged versions.
#include <cluster/process.hpp>

#include <covey/core/random.hpp>
#include <covey/durable.hpp>
#include <covey/durable/detail/volume_prune.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/sched/default_pool.hpp>

#include <catch2/catch.hpp>

#include <fcntl.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>

namespace covey_test_durable::volumes {

namespace fs = std::filesystem;
using namespace covey::durable::detail;
using covey::sync_wait;

/// Delays removals, as a slow prune does.
class slow_removals final : public covey::storage::backend {
public:
    explicit slow_removals(const std::string& folder) : m_inner(covey::storage::open_backend(folder)) {}

    bool write(const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) override {
        return m_inner->write(key, head, body, mode);
    }
    std::optional<covey::storage::bytes> read(const std::string& key) override { return m_inner->read(key); }
    bool exists(const std::string& key) override { return m_inner->exists(key); }
    std::vector<std::string> list(const std::string& prefix) override { return m_inner->list(prefix); }
    std::string location() const override { return m_inner->location(); }
    void remove(const std::string& key) override {
        const std::lock_guard lock(m_mutex);
        m_delayed.push_back(key);
    }
    void finish_removals() {
        for (const std::string& each : std::exchange(m_delayed, {})) m_inner->remove(each);
    }

private:
    std::shared_ptr<backend> m_inner;
    std::mutex m_mutex;
    std::vector<std::string> m_delayed;
};

struct scene {
    covey::durable::volume mount(const std::string& name = "disk") const {
        return sync_wait(covey::durable::volume::mount(name, {.location = location}));
    }
    std::unique_ptr<volume_upload> stage(volume_store& writer, const std::string& name, const std::string& text) {
        const auto state = local_change::source_state::copied;
        const file_entry entry{entry_kind::file, 0644, file_time{}};
        local_changes changes{{name, {entry, folder.write("source-" + std::to_string(++sources), text), text.size(), state}}};
        auto upload = std::make_unique<volume_upload>(writer, std::move(changes), [](const std::string&) { return nullptr; }, progress);
        sync_wait(upload->stage());
        return upload;
    }
    void prune(const std::vector<std::uint64_t>& pins = {}) const {
        volume_store pruner(store);
        const std::function<std::vector<std::uint64_t>()> find_pins = [&pins] { return pins; };
        sync_wait(prune_volume(&pruner, 1, &find_pins));
    }

    covey_test::temporary_directory folder;
    std::string location = folder.file("storage");
    std::shared_ptr<slow_removals> backend = std::make_shared<slow_removals>(location);
    covey::storage::store store = covey::storage::store(backend).sub("volumes/disk");
    transfer_progress progress;
    unsigned sources = 0;
};

TEST_CASE_METHOD(scene, "no order of uploads, commits, prunes and their removals loses a file") {
    covey::random_source dice(5);
    std::array writers{volume_store(store), volume_store(store)};
    std::array<std::unique_ptr<volume_upload>, 2> uploads;
    std::array<std::pair<std::string, std::string>, 2> staged;
    std::map<std::string, std::string> model;
    for (int step = 0; step < 300; ++step) {
        const std::size_t who = dice.below(2);
        if (dice.chance(0.15)) prune();
        if (dice.chance(0.3)) backend->finish_removals();
        if (!uploads.at(who)) {
            staged.at(who) = {std::to_string(dice.below(2)), std::to_string(dice.below(4))};
            uploads.at(who) = stage(writers.at(who), staged.at(who).first, staged.at(who).second);
            continue;
        }
        sync_wait(std::exchange(uploads.at(who), nullptr)->publish());
        model[staged.at(who).first] = staged.at(who).second;
        const covey::durable::volume mounted = mount();
        for (const auto& [name, text] : model) REQUIRE(covey_test::read_file(mounted.path(name)) == text);
    }
    prune();
    prune();
    backend->finish_removals();
    CHECK(sync_wait(store.list(chunk_prefix)).size() <= model.size());
}

TEST_CASE_METHOD(scene, "a growing file is not stored again with each commit") {
    volume_store writer(store);
    std::string text;
    for (int i = 0; i < 128; ++i) {
        text += std::to_string(1000 + i) + std::string(996, '.');
        sync_wait(stage(writer, "log", text)->publish());
        REQUIRE(writer.files().at("log").pieces.size() <= 8);
    }
    std::uintmax_t bytes = 0;
    for (const auto& each : fs::directory_iterator(location + "/volumes/disk/chunks")) bytes += each.file_size();
    CHECK(bytes < 6 * text.size());
    CHECK((covey_test::read_file(mount().path("log")) == text));
}

void write_sample_files(const covey::durable::volume& to) {
    for (const char* const each : {"folder", "hollow"}) fs::create_directory(to.path(each));
    std::ofstream(to.path("folder/file")) << "packed";
    std::ofstream(to.path("other")) << "too";
    fs::create_symlink("folder/file", to.path("link"));
    const std::array<timespec, 2> times{{{0, UTIME_OMIT}, {1'700'000'000, 123'456'789}}};
    REQUIRE(
        (chmod(to.path("folder/file").c_str(), 0640) == 0 && utimensat(AT_FDCWD, to.path("folder/file").c_str(), times.data(), 0) == 0));
    sync_wait(to.commit());
}

TEST_CASE_METHOD(scene, "a mount keeps times, modes, links and empty folders, and can be of an earlier version") {
    const covey::durable::volume writer = mount(), reader = mount();
    write_sample_files(writer);
    for (int round = 0; round < 2; ++round) {
        const std::uint64_t version = sync_wait(reader.reload());
        const folder_listing expected = list_folder(open_folder(writer.path()).get()),
                             found = list_folder(open_folder(reader.path()).get());
        REQUIRE(found.files.size() == expected.files.size());
        for (const auto& [path, file] : expected.files) CHECK(found.files.at(path).entry == file.entry);
        CHECK(sync_wait(reader.commit()) == version);
        fs::remove(writer.path("folder/file"));
        fs::remove(writer.path("link"));
        fs::create_directory(writer.path("link"));
        sync_wait(writer.commit());
    }
    CHECK(covey_test::read_file(mount("disk@1").path("link")) == "packed");
    CHECK_THROWS_WITH(mount("disk@9"), Catch::Matchers::Contains("the latest is"));
}

TEST_CASE_METHOD(scene, "write a sample of the third format of volumes to COVEY_DURABLE_SAMPLE", "[.]") {
    const char* const to = std::getenv("COVEY_DURABLE_SAMPLE");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(to != nullptr);
    location = to;
    store = covey::storage::store::open(location).sub("volumes/disk");
    volume_store writer(store, {"job", 1, "sample"});
    sync_wait(stage(writer, "other", "old")->publish());
    write_sample_files(mount());
    prune();
    const file_changes removal{{"hollow", std::nullopt}};
    sync_wait(writer.commit(&removal));
}

TEST_CASE("mutated versions of the third format are decoded or refused as damaged") {
    const file_entry file{entry_kind::file, 0644, file_time{1, 2}, {{{{std::byte{1}}, 3}, 4, 5, {std::byte{6}}}}};
    const file_changes changes{{"a/b", file}, {"gone", std::nullopt}, {"link", file_entry{entry_kind::link, 0777, file_time{}, {}, "a/b"}}};
    const volume_writer writer{"job", 7, "by"};
    manifest whole;
    whole.apply(changes, writer, {1, "by", 3}, 1);
    CHECK(manifest::decode(whole.encode(), "version").files == whole.files);
    covey::random_source dice(1);
    int refused = 0;
    for (int round = 0; round < 20'000; ++round) {
        const covey::byte_buffer original = round % 2 == 0 ? whole.encode() : manifest::encode_delta(changes, writer, {});
        covey::storage::bytes blob(original.view().begin(), original.view().end());
        blob[dice.below(blob.size())] = static_cast<std::byte>(dice.next());
        try {
            manifest read;
            manifest::kind_of(blob) == version_kind::delta ? read.apply_delta(blob, "version", 1)
                                                           : void(read = manifest::decode(blob, "version"));
            for (const auto& each : read.files) resolve_links(read.files, each.first);
            REQUIRE(manifest::decode(read.encode(), "version").files == read.files);
        } catch (const covey::storage::storage_error&) {
            ++refused;
        }
    }
    CHECK(refused > 2000);
}

}  // namespace covey_test_durable::volumes

#include <storage/support.hpp>

#include <algorithm>
#include <random>

namespace covey_test::storage {
namespace {

void check_values(const store& blobs) {
    CHECK(list(blobs).empty());
    CHECK(get(blobs, "a") == "(absent)");
    CHECK_FALSE(sync_wait(blobs.exists("a")));
    sync_wait(blobs.remove("a"));

    CHECK(create(blobs, "a", "first"));
    CHECK_FALSE(create(blobs, "a", "first"));
    CHECK_FALSE(create(blobs, "a", "second"));
    CHECK(get(blobs, "a") == "first");
    put(blobs, "a", "");
    CHECK(get(blobs, "a").empty());
    CHECK(sync_wait(blobs.exists("a")));
    sync_wait(blobs.remove("a"));
    CHECK(create(blobs, "a", "third"));

    std::string large((std::size_t{9} << 20) + 5, 'x');
    for (std::size_t i = 0; i < large.size(); i += 997) large[i] = static_cast<char>(i);
    put(blobs, "large", large);
    CHECK((get(blobs, "large") == large));
    CHECK_FALSE(create(blobs, "large", large));
}

void check_names(const store& blobs) {
    keys all{"a b+c", "a%2Fb", "a&b=c?d#e", "a/b/c", "a/b/d", "a/bc", "ab", "<x>\"'", "~*:;@$,(!)", ".hidden", "é/日本"};
    for (const std::string& key : all) put(blobs, key, key);
    std::sort(all.begin(), all.end());
    CHECK(list(blobs) == all);
    for (const std::string& key : all) {
        CHECK(get(blobs, key) == key);
        CHECK(list(blobs, key) == keys{key});
    }
    CHECK(list(blobs, "a/b") == keys{"a/b/c", "a/b/d", "a/bc"});
    CHECK(list(blobs, "a/b/") == keys{"a/b/c", "a/b/d"});
    CHECK(list(blobs, "ab/").empty());
    CHECK(list(blobs, ".") == keys{".hidden"});
    CHECK(list(blobs.sub("a")) == keys{"b/c", "b/d", "bc"});
    CHECK(list(store::open(blobs.sub("a/b/").location())) == keys{"c", "d"});

    // A folder is not a key.
    CHECK(get(blobs, "a/b") == "(absent)");
    CHECK_FALSE(sync_wait(blobs.exists("a/b")));
    CHECK(get(blobs, "ab/c") == "(absent)");
}

void check_against_model(const store& blobs) {
    std::mt19937 random(33);
    std::map<std::string, std::string> model;
    for (int step = 0; step < 150; ++step) {
        const std::string key = std::to_string(random() % 3).append("/").append(std::to_string(random() % 3));
        const std::string value = std::to_string(step);
        CAPTURE(step, key);
        const auto operation = random() % 3;
        if (operation == 0) put(blobs, key, model[key] = value);
        if (operation == 1) REQUIRE(create(blobs, key, value) == model.emplace(key, value).second);
        if (operation == 2) {
            sync_wait(blobs.remove(key));
            model.erase(key);
        }
        REQUIRE(get(blobs, key) == (model.contains(key) ? model[key] : "(absent)"));
        keys expected;
        expected.reserve(model.size());
        for (const auto& entry : model) expected.push_back(entry.first);
        REQUIRE(list(blobs) == expected);
    }
}

void check_one_winner(const store& blobs, int races) {
    constexpr std::size_t count = 4;
    std::vector<process> writers;
    writers.reserve(count);
    for (std::size_t i = 0; i < count; ++i) writers.emplace_back(keys{program("storage_writer"), blobs.location()});
    for (int round = 0; round < races; ++round) {
        const std::string key = std::to_string(round).append("/winner");
        for (std::size_t i = 0; i < count; ++i) writers[i].send(("create " + key).append(" ").append(std::to_string(i)));
        keys winners;
        for (std::size_t i = 0; i < count; ++i) {
            const std::string result = writers[i].expect("result ", limit(std::chrono::seconds(60)));
            if (result != "false") winners.push_back(result == "true" ? std::to_string(i) : result);
        }
        REQUIRE(winners == keys{get(blobs, key)});
    }
}

/// The writer replaces the value in a loop, each time with 1 MiB of one letter.
void check_kill_during_put(const store& blobs) {
    for (int round = 0; round < 6; ++round) {
        process writer({program("storage_writer"), blobs.location()});
        writer.send("overwrite key");
        const auto is_whole = [&] {
            const std::string value = get(blobs, "key");
            return value.size() == std::size_t{1} << 20 && value == std::string(value.size(), value[0]);
        };
        writer.expect("written", limit(std::chrono::seconds(60)));
        for (int read = 0; read < round; ++read) REQUIRE(is_whole());
        writer.signal(SIGKILL);
        REQUIRE(writer.wait(limit(std::chrono::seconds(60))) == 128 + SIGKILL);
        REQUIRE(is_whole());
        REQUIRE(list(blobs) == keys{"key"});
    }
}

}  // namespace

void check_contract(const std::string& location, int races) {
    const store blobs = store::open(location);
    check_values(blobs.sub("values"));
    check_names(blobs.sub("names"));
    check_against_model(blobs.sub("model"));
    check_one_winner(blobs.sub("race"), races);
    check_kill_during_put(blobs.sub("kill"));
}

}  // namespace covey_test::storage

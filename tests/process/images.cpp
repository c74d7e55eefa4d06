// Images as code, without a mesh. tests/peerd/bundles/environments.py covers registries, archives, conda and pip.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/image.hpp>
#include <covey/wire/codec.hpp>

#include <cluster/process.hpp>
#include <fuzz/targets/image_inputs.hpp>
#include <support/skip.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <map>
#include <random>
#include <thread>

#include <fcntl.h>

namespace covey_test::images {

namespace {

namespace fs = std::filesystem;
namespace internals = covey::detail::images;
using namespace std::chrono_literals;
using Catch::Contains;
using covey::image;
using internals::words;

int shell(const std::string& script, const std::string& argument = "") {
    return covey_test::process(words{"/bin/sh", "-c", script, "sh", argument}).wait(600s);
}

/// A cache, and a root file system with a shell, in which /bin is a link.
struct workshop {
    workshop() {
        REQUIRE(shell(R"(cd "$1"; mkdir -p root/usr/bin; ln -s usr/bin root/bin; cp /bin/sh /bin/sleep root/bin/
                         cp --parents -L $(ldd /bin/sh | grep -o '/[^ ]*') root)",
                      files.path()) == 0);
        options.cache_directory = files.file("cache");
        options.progress_fd = log.get();
    }

    covey::prepared_image prepare(const image& what) const { return covey::prepare_image(what, options); }
    std::size_t count_in_log(const std::string& text) const {
        const std::string all = read_file(files.file("log"));
        std::size_t count = 0;
        for (std::size_t at = all.find(text); at != std::string::npos; at = all.find(text, at + 1)) ++count;
        return count;
    }

    temporary_directory files;
    covey::util::descriptor log{open(files.file("log").c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600)};
    covey::prepare_options options;
    image base = image::from(files.file("root"));
};

bool has_buildah() {
    const std::string has_ids = "[ $(id -u) = 0 ] || [ $(buildah unshare grep -c . /proc/self/uid_map) -gt 1 ]";
    if (shell("buildah info && bwrap --ro-bind / / true && { " + has_ids + "; }") == 0) return true;
    covey_test::skip("it needs bubblewrap, and buildah with root or a range in /etc/subuid");
    return false;
}

bool has_variable(const covey::prepared_image& ready, const std::string& assignment) {
    return std::count(ready.environment.begin(), ready.environment.end(), assignment) == 1;
}

}  // namespace

TEST_CASE("an image has its files and variables, also after it was serialized") {
    const workshop shop;
    shop.files.write("project/sub/a.txt", "copied");
    shop.files.write("project/.git/config", "private");
    const image wanted = shop.base.file("/bin/tool", "#!/bin/sh", true)
                             .copy(shop.files.file("project"), "/srv/project")
                             .variable("PATH", "/opt/bin:$PATH")
                             .variable("A", "1")
                             .variable("A", "${A}2 $AB $B")
                             .working_directory("/srv/new/");
    fs::remove_all(shop.files.file("project"));
    covey::byte_buffer bytes;
    covey::wire::encode(bytes, wanted);
    image received;
    covey::wire::decode_into(bytes, received);
    CHECK(received == wanted);

    const covey::prepared_image ready = shop.prepare(received);
    CHECK(fs::is_symlink(ready.root + "/bin"));
    CHECK(access((ready.root + "/usr/bin/tool").c_str(), X_OK) == 0);
    CHECK(read_file(ready.root + "/srv/project/sub/a.txt") == "copied");
    CHECK_FALSE(fs::exists(ready.root + "/srv/project/.git"));
    CHECK(ready.working_directory == "/srv/new");
    CHECK(fs::is_directory(ready.root + ready.working_directory));
    CHECK(has_variable(ready, std::string("PATH=/opt/bin:") + internals::default_path));
    CHECK(has_variable(ready, "A=12 $AB $B"));

    CHECK(shop.prepare(wanted).digest == ready.digest);
    CHECK(shop.prepare(wanted.variable("B", "")).digest != ready.digest);
    CHECK(shop.count_in_log("packing /") == 1);
    shop.files.write("root/new", "later");
    CHECK(read_file(shop.prepare(wanted).root + "/new") == "later");
    CHECK_FALSE(fs::exists(ready.root + "/new"));
}

TEST_CASE("random files over a base equal a map of paths, and lower images do not change") {
    const workshop shop;
    std::mt19937 random(1);
    std::vector<std::pair<covey::prepared_image, std::map<std::string, std::string>>> stages;
    std::map<std::string, std::string> expected;
    image wanted = image::from("scratch");
    for (int stage = 0; stage < 5; ++stage) {
        for (int i = 0; i < 6; ++i) {
            const std::string path = "/d " + std::to_string(random() % 3) + "/-f" + std::to_string(random() % 3);
            wanted = wanted.file(path, expected[path] = std::string(random() % 50, static_cast<char>(random())));
        }
        wanted = wanted.variable("STAGE", "ends a layer");
        stages.emplace_back(shop.prepare(wanted), expected);
    }
    for (const auto& [ready, contents] : stages) {
        std::map<std::string, std::string> found;
        for (const auto& each : fs::recursive_directory_iterator(ready.root)) {
            const std::string path = each.path().string().substr(ready.root.size());
            if (each.is_regular_file() && !path.starts_with("/etc/")) found[path] = read_file(each.path());
        }
        CHECK(found == contents);
    }
}

TEST_CASE("an image that cannot be meant is refused with the cause") {
    const workshop shop;
    CHECK_THROWS_WITH(shop.prepare(image()), Contains("empty image"));
    CHECK_THROWS_WITH(shop.prepare(image().run("true")), Contains("needs a base"));
    CHECK_THROWS_WITH(shop.prepare(image::from("./no-such-root")), Contains("no such file or folder"));
    CHECK_THROWS_WITH(shop.prepare(shop.base.file("/bin", "")), Contains("has a folder there"));
    CHECK_THROWS_WITH(shop.prepare(shop.base.file("/bin/sh/x", "")), Contains("/usr/bin/sh is a file"));
    CHECK_THROWS_WITH(shop.prepare(shop.base.pip({"x"})), Contains("has no python3"));
    CHECK_THROWS_WITH(image::from("--option"), Contains("neither a path nor a registry reference"));
    CHECK_THROWS_WITH(shop.base.file("relative", ""), Contains("must be absolute"));
    CHECK_THROWS_WITH(shop.base.file("/a/../tmp/x", ""), Contains("a mount hides it"));
    CHECK_THROWS_WITH(shop.base.file("/a/.wh.x", ""), Contains("reserve"));
    CHECK_THROWS_WITH(shop.base.variable("A=B", ""), Contains("has no '='"));
    CHECK_THROWS_AS(shop.base.copy(shop.files.file("missing"), "/x"), covey::image_error);

    fs::create_symlink(shop.files.path(), shop.files.file("root/door"));
    shop.prepare(shop.base.file("/door/written", ""));
    CHECK_FALSE(fs::exists(shop.files.file("written")));
    fs::permissions(shop.files.file("cache"), fs::perms::all);
    CHECK_THROWS_WITH(shop.prepare(shop.base), Contains("chmod 700"));
}

TEST_CASE("the cache evicts images that nobody holds, and repairs a build that lost a file") {
    workshop shop;
    shop.options.max_unused_bytes = 0;
    const auto numbered = [](int i) { return image::from("scratch").file("/n", std::to_string(i)); };
    const covey::prepared_image held = shop.prepare(numbered(0));
    for (int i = 1; i < 7; ++i) shop.prepare(numbered(i));
    CHECK(read_file(held.root + "/n") == "0");
    for (const char* const kind : {"cache/images-v1", "cache/builds-v1", "cache/names-v1"})
        CHECK(internals::names_in(shop.files.file(kind)).size() <= 4);
    CHECK(fs::is_empty(shop.files.file("cache/workspaces")));

    REQUIRE(shell(R"(cd "$1"; rm -r builds-v1/*/blobs images-v1)", shop.files.file("cache")) == 0);
    CHECK(read_file(shop.prepare(numbered(6)).root + "/n") == "6");
}

TEST_CASE("a version 1 build opens") {
    const workshop shop;
    const std::string key(64, 'b');
    shop.files.write("cache/builds-v1/a/description", read_file(COVEY_TESTS_DIR "/process/samples/image-build-v1"));
    const std::string layer = shop.files.write("cache/builds-v1/a/blobs/sha256/" + std::string(63, '0') + "1", "");
    fs::create_directory(shop.files.file("cache/names-v1"));
    fs::create_symlink("../builds-v1/a", shop.files.file("cache/names-v1/" + key));
    fs::permissions(shop.files.file("cache"), fs::perms::owner_all);
    const internals::layered_image found = internals::find_build(internals::build_context(shop.options), key).value();
    CHECK(found.layers.at(0).path == layer);
    CHECK(found.environment == words{"A=b=c"});
    CHECK(found.directory == "/srv");
}

TEST_CASE("concurrent requests run a command once, and a failed one shows its log") {
    if (!has_buildah()) return;
    workshop shop;
    const std::string odd = "a \"b\" $c\\\n<<d 'é'";
    const image wanted = shop.base.variable("ODD", odd).working_directory("/srv").run("printf %s \"$ODD\" > made\necho it $((6 * 7))");
    std::string roots[3];
    std::vector<std::thread> threads;
    for (std::string& each : roots) threads.emplace_back([&] { each = shop.prepare(wanted).root; });
    for (std::thread& each : threads) each.join();
    CHECK((roots[0] == roots[1] && roots[0] == roots[2]));
    CHECK(read_file(roots[0] + "/srv/made") == odd);
    CHECK(shop.count_in_log("it 42") == 1);

    shop.options.progress_fd = -1;
    CHECK_THROWS_WITH(shop.prepare(wanted.run("echo cause $((6 * 7)) >&2; exit 3")), Contains("cause 42"));
}

TEST_CASE("a build ends with its time or a request to stop, and leaves no process") {
    workshop shop;
    shop.options.timeout = 0ms;
    CHECK_THROWS_WITH(shop.prepare(shop.base), Contains("not ready within"));

    covey::stop_source stop;
    shop.options.timeout = 1h;
    shop.options.stop = stop.get_token();
    std::thread stopper([&] {
        while (shop.count_in_log("pid ") == 0) std::this_thread::sleep_for(5ms);
        stop.request_stop();
    });
    const internals::build_context context(shop.options);
    const words argv{"sh", "-c", "(trap '' TERM; exec sleep 600) & echo pid $!; wait"};
    CHECK_THROWS_AS(context.run(argv, "failed", internals::tool_output::shown), covey::stopped);
    stopper.join();
    const std::string log = read_file(shop.files.file("log"));
    CHECK(all_gone({std::stoi(log.substr(log.find("pid ") + 4))}, 60s));
}

TEST_CASE("apt installs a package into a Debian root", "[long][downloads][timeout=900]") {
    if (!has_buildah()) return;
    if (shell("command -v mmdebstrap && test -f /etc/debian_version") != 0) return covey_test::skip("it needs Debian and mmdebstrap");
    const workshop shop;
    REQUIRE(shell(R"(cd "$1"; . /etc/os-release
                     mmdebstrap --quiet --variant=apt "$VERSION_CODENAME" debian.tar $(ls /etc/apt/sources.list /etc/apt/sources.list.d/debian.*))",
                  shop.files.path()) == 0);
    const image wanted = image::from(shop.files.file("debian.tar")).apt({"hello"}).run("hello > /greeting");
    CHECK(read_file(shop.prepare(wanted).root + "/greeting") == "Hello, world!\n");
}

TEST_CASE("the inputs of a build are found in its texts") {
    const auto sources = [](const char* text) { return internals::scan_containerfile(text).sources; };
    CHECK(sources("FROM a\ncopy --chown=1 x \\\n# note\n y* /z\nCOPY --from=b /c /d\nADD https://e/f /g") == words{"x", "y*"});
    for (const char* const unclear : {"COPY $A /b", R"(COPY ["a b", "/c"])", "RUN --mount=type=bind,target=/a make", "COPY . /a"})
        CHECK(sources(unclear) == words{"."});
    CHECK(internals::scan_containerfile("FROM localhost:1/a AS b\nFROM b").is_loopback_only);
    for (const char* const other : {"FROM debian", "COPY --from=debian /a /a", "ADD https://a/b /c", "FROM 127.0.0.1.example.org/a"})
        CHECK_FALSE(internals::scan_containerfile(std::string("FROM localhost:1/a\n") + other).is_loopback_only);

    words paths;
    for (const auto& each : internals::scan_package_list(read_file(COVEY_TESTS_DIR "/fuzz/corpus/image_inputs/requirements")))
        paths.push_back(each.path);
    CHECK(paths == words{"\"more files.txt\"", "more files.txt", "wheels", "./lib", "/srv/a b.whl"});
    CHECK(internals::scan_package_list("prefix: /opt/env\nvariables:\n  DATA: /data\n").empty());
    for (const char* const line :
         {"./it's  [a]/b", "./it's  [a]/b[x,y] ; os_name=='posix'", "  - ./it's  [a]/b --hash=c", "./it's  [a]/b # c"})
        CHECK(internals::scan_package_list(line).at(0).path == "./it's  [a]/b");

    for (const auto& each : fs::directory_iterator(COVEY_TESTS_DIR "/fuzz/corpus/image_inputs")) {
        for (unsigned seed = 0; seed < 1000; ++seed) {
            CAPTURE(each.path(), seed);
            std::mt19937 random(seed);
            std::string text = read_file(each.path());
            for (unsigned i = 0; i < seed % 8; ++i) text[random() % text.size()] = text[random() % text.size()];
            if (seed % 10 == 9) text.resize(random() % text.size());
            REQUIRE_NOTHROW(covey_fuzz::image_inputs(std::as_bytes(std::span(text))));
        }
    }
}

}  // namespace covey_test::images

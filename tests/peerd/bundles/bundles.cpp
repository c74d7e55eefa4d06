// Collecting a program's environment and opening it again, without a mesh.
#include <peerd/apps/support.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/libraries.hpp>
#include <peerd/bundles/workspace.hpp>

#include <fstream>

namespace covey_test_apps {

namespace {

struct bundle_host {
    std::string add(const peerd::bundle& what) {
        for (const auto& each : what.blobs) {
            if (store.find(each.hash)) continue;
            auto arriving = store.receive(each.hash, each.bytes);
            arriving.add(each.path.empty() ? each.data : read_file(each.path));
            arriving.keep();
        }
        return what.hash;
    }

    /// Ships the shell, and returns what a script prints in its workspace.
    std::string run(const peerd::bundle_options& options, const std::string& script, const words& environment = {}) {
        const peerd::workspace folder(store, add(peerd::collect_bundle("/bin/sh", options)));
        peerd::program what;
        what.argv = {"sh", "-c", script};
        what.environment = environment;
        folder.apply(what);
        peerd::use_scratch(what, scratch);
        peerd::launch how = peerd::launch_of(what);
        if (!how.file.empty()) how.argv[0] = how.file;
        covey_test::process child(words{"/usr/bin/env", "-iC", how.directory.empty() ? "/" : how.directory} +
                                  peerd::launching::assignments_of(how.variables) + how.argv);
        child.wait(60s);
        return child.out() + child.err();
    }

    temporary_directory files;
    peerd::scratch_folder scratch = peerd::launching::make_temporary_folder();
    peerd::program_store store{files.file("cache"), 1u << 30};
};

std::string add_oci_blob(const std::string& layout, const std::string& file) {
    const std::string hash = peerd::hash_of_file(file);
    fs::create_directories(layout + "/blobs/sha256");
    fs::rename(file, layout + "/blobs/sha256/" + hash);
    return R"({"digest":"sha256:)" + hash + R"("})";
}

}  // namespace

TEST_CASE("libraries are shipped, except those that belong to the host") {
    const peerd::bundle all = peerd::collect_bundle(covey_test::program("apps_probe"), {});
    std::string names;
    for (const auto& each : peerd::bundle_manifest::decode(all.blobs.back().data).libraries) names.append(each.name).append(" ");
    CHECK_THAT(names, Contains("libapps_answer.so") && Contains("libcrypto") && !Contains("libc.so") && !Contains("ld-linux"));
    CHECK(peerd::source_of_library("libcuda.so.1") == peerd::library_source::host);
    CHECK(peerd::source_of_library("libcudart.so.13") == peerd::library_source::bundle);

    bundle_host host;
    const peerd::workspace folder(host.store, host.add(all));
    peerd::program what;
    folder.apply(what);
    CHECK(peerd::read_elf(covey_test::program("apps_probe")).absolute_rpath_tag != 0);
    CHECK(peerd::read_elf(what.file).absolute_rpath_tag == 0);

    fs::copy_file(covey_test::program("apps_probe"), host.files.file("alone"));
    CHECK_THROWS_WITH(peerd::collect_bundle(host.files.file("alone"), {}), Contains("libapps_answer.so: cannot open"));
}

TEST_CASE("the parts that a library loads with dlopen are shipped with it") {
    bundle_host host;
    std::string library = read_file(peerd::find_libraries(covey_test::program("apps_probe"), {}).at("libapps_answer.so"));
    const std::string old_name = "libapps_answer.so";
    const std::string name = "libmkl_rt.so.3";
    library.replace(library.find(old_name), name.size() + 1, name.c_str(), name.size() + 1);
    for (const std::string part : {"libmkl_avx2.so.3", "libiomp5.so", "libmkl_avx2.so.2", "libmkl_core.a", "libother.so.3"})
        host.files.write("mkl/" + part, part);
    fs::create_symlink("missing", host.files.file("mkl/libmkl_def.so.3"));
    fs::create_symlink(host.files.write("mkl/" + name, library), host.files.file("libblas.so.3"));
    peerd::bundle_options options;
    options.libraries = {host.files.file("libblas.so.3")};
    CHECK(host.run(options, R"(cd "${0%/*}/../lib"; echo lib[bimo]*)") == "libblas.so.3 libiomp5.so libmkl_avx2.so.3 libmkl_rt.so.3\n");
}

TEST_CASE("each job gets its own copy of the shipped files") {
    bundle_host host;
    host.files.write("project/data/a.txt", "small");
    REQUIRE(shell(R"(git init -q "$1")", {host.files.file("project")}) == 0);
    host.files.write("project/empty", "");
    fs::permissions(host.files.write("project/run.sh", "#!/bin/sh\necho ran"), fs::perms::owner_all);
    fs::create_symlink("data/a.txt", host.files.file("project/link"));
    peerd::bundle_options options;
    options.working_directory = host.files.file("project");
    options.files = {host.files.write("big", std::string(100'000, 'x')), host.files.write("b", "renamed") + "=sub/c"};
    const std::string script =
        "cat data/a.txt link empty sub/c; wc -c < big; ./run.sh; test -e .git && echo git; echo more | tee -a big >> link";
    for (int i = 0; i < 2; ++i) CHECK(host.run(options, script) == "smallsmallrenamed100000\nran\n");
    CHECK(fs::is_empty(host.store.workspaces()));

    options.files = {host.files.file("b") + "=conf/", host.files.file("b") + "=data/a.txt"};
    CHECK(host.run(options, "cat conf/b data/a.txt") == "renamedrenamed");
    options.files = {host.files.file("b"), host.files.file("big") + "=b"};
    CHECK_THROWS_WITH(peerd::collect_bundle("/bin/sh", options), Contains("same destination"));
    options.files = {host.files.file("b") + "=../c"};
    CHECK_THROWS_WITH(peerd::collect_bundle("/bin/sh", options), Contains("leaves the job's folder"));
    options.files.clear();
    fs::create_symlink("../b", host.files.file("project/out"));
    CHECK_THROWS_WITH(peerd::collect_bundle("/bin/sh", options), Contains("the link does not lead"));
}

TEST_CASE("no link leads a write out of the job's folder") {
    bundle_host host;
    host.files.write("project/real/a", "text");
    fs::create_symlink("a", host.files.file("project/real/b"));
    fs::create_symlink("real", host.files.file("project/folder"));
    peerd::bundle_options options;
    options.working_directory = host.files.file("project");
    const peerd::bundle all = peerd::collect_bundle("/bin/sh", options);
    host.add(all);
    auto manifest = peerd::bundle_manifest::decode(all.blobs.back().data);
    const auto open = [&] {
        const std::string file = host.files.write("manifest", manifest.encode());
        peerd::bundle changed;
        changed.blobs = {{changed.hash = peerd::hash_of_file(file), fs::file_size(file), file, {}}};
        return std::make_unique<peerd::workspace>(host.store, host.add(changed));
    };

    fs::create_directory(host.files.file("outside"));
    manifest.files.at(0).link = host.files.file("outside");
    CHECK(fs::is_empty(open()->path() + "/work/folder"));
    CHECK(fs::is_empty(host.files.file("outside")));

    fs::create_symlink("missing", host.files.file("project/dangling"));
    CHECK_NOTHROW(peerd::collect_bundle("/bin/sh", options));
}

TEST_CASE("the cache keeps pinned files, and notices changes to verified ones") {
    bundle_host host;
    peerd::program_store small(host.files.file("small"), 1000);
    const auto add = [&](char c) {
        const std::string text(400, c);
        std::string hash = peerd::hash_of_file(host.files.write("blob", text));
        auto arriving = small.receive(hash, text.size());
        arriving.add(text);
        arriving.keep();
        return hash;
    };
    const std::string a = add('a');
    const std::string b = add('b');
    small.pin({a});
    const std::string c = add('c');
    CHECK(small.find(a));
    CHECK_FALSE(small.find(b));

    fs::create_directories(small.workspaces() + "/of-a-dead-daemon");
    fs::create_hard_link(small.find(c).value(), small.workspaces() + "/of-a-dead-daemon/program");
    const std::string d = add('d');
    const peerd::scratch_directory running(small.workspaces());
    fs::create_hard_link(small.find(d).value(), running.path() + "/program");
    CHECK_THROWS_WITH(add('e'), Contains("--programs-mib"));

    std::ofstream(small.find(a).value(), std::ios::in) << "same size";
    CHECK_FALSE(small.find(a));
}

TEST_CASE("a version 1 program cache opens") {
    const temporary_directory files;
    const std::string hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    const std::string path = files.write("cache/" + hash, "abc");
    fs::permissions(files.file("cache"), fs::perms::owner_all);
    peerd::program_store store(files.file("cache"), 1000);
    peerd::program what;
    peerd::workspace(store, hash).apply(what);
    CHECK(what.file == path);
    CHECK(what.environment.empty());
}

TEST_CASE("a layer does not write or remove through the links of a lower one") {
    const temporary_directory files;
    files.write("outside/kept", "1");
    fs::create_directory(files.file("root"));
    fs::create_symlink(files.file("outside"), files.file("root/door"));
    files.write("layer/door/.wh.kept", "");
    files.write("layer/door/new", "2");
    covey::detail::images::merge_layer(files.file("layer"), files.file("root"));
    CHECK(fs::exists(files.file("outside/kept")));
    CHECK_FALSE(fs::exists(files.file("outside/new")));
    CHECK(read_file(files.file("root/door/new")) == "2");
    files.write("bad/.wh...", "");
    CHECK_THROWS_WITH(covey::detail::images::merge_layer(files.file("bad"), files.file("root")), Contains("invalid whiteout"));
}

TEST_CASE("a program runs in an OCI image with whiteouts, and in a root file system") {
    if (!has_bubblewrap()) return;
    bundle_host host;
    const temporary_directory& files = host.files;
    make_root(files.file("lower"), "/bin/sh");
    for (const char* const each :
         {"lower/opt/gone", "lower/opt/kept", "lower/srv/old", "upper/opt/.wh.gone", "upper/srv/.wh..wh..opq", "upper/srv/new"})
        files.write(each, "");
    REQUIRE(shell(R"(cd "$1"; tar -cf lower.tar -C lower .; tar -czf upper.tar -C upper .)", {files.path()}) == 0);
    const std::string layout = files.file("layout");
    const std::string layers = add_oci_blob(layout, files.file("lower.tar")) + "," + add_oci_blob(layout, files.file("upper.tar"));
    const std::string config = add_oci_blob(layout, files.write("config", R"({"config":{"Env":["FROM_IMAGE=yes"]}})"));
    const std::string manifest = add_oci_blob(layout, files.write("manifest", R"({"config":)" + config + R"(,"layers":[)" + layers + "]}"));
    files.write("layout/index.json", R"({"schemaVersion":2,"manifests":[)" + manifest + "]}");
    files.write("layout/oci-layout", R"({"imageLayoutVersion":"1.0.0"})");

    peerd::bundle_options options;
    options.files = {files.write("note", "")};
    options.image = layout;
    const std::string script = "echo /opt/* /srv/* * $FROM_IMAGE; { echo > /opt/lost; } 2> /dev/null";
    for (int i = 0; i < 2; ++i) CHECK(host.run(options, script) == "/opt/kept /srv/new note yes\n");
    options.image = files.file("lower");
    CHECK(host.run(options, script) == "/opt/gone /opt/kept /srv/old note\n");
    CHECK(peerd::collect_bundle("/bin/sh", options).hash == peerd::collect_bundle("/bin/sh", options).hash);
    options.image = files.write("not-an-archive", std::string(2000, 'x'));
    CHECK_THROWS_WITH(host.run(options, script), Contains("cannot unpack the image"));
}

TEST_CASE("a program in an image reaches the daemon's storage and the addresses of apps") {
    if (!has_bubblewrap()) return;
    bundle_host host;
    peerd::bundle_options options;
    options.image = host.files.file("root");
    make_root(options.image, "/bin/sh");
    const std::string apps = host.files.write(std::string("state") + peerd::app_addresses_file, "texts 127.0.0.1:1\n");
    const words variables{"COVEY_JOB_STORAGE=" + host.files.file("state/storage"), "COVEY_APPS_FILE=" + apps};
    const std::string script = R"(echo kept > "$COVEY_JOB_STORAGE/step"; read line < "$COVEY_APPS_FILE"; echo "$line")";
    CHECK(host.run(options, script, variables) == "texts 127.0.0.1:1\n");
    CHECK(fs::exists(host.files.file("state/storage/step")));
}

}  // namespace covey_test_apps

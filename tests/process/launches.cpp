// derive_launch, for hosts and images that this machine is not.
#include <covey/process/detail/launch.hpp>

#include <catch2/catch.hpp>

namespace launch_cases {

using namespace covey::detail::launching;

struct scene {
    scene() {
        wanted.folder = "/job";
        wanted.temporary = "/job/tmp";
    }
    launch derive() const { return derive_launch(wanted, host); }
    void use(image_facts image) { wanted.image = std::make_shared<const image_facts>(std::move(image)); }

    launch_request wanted;
    host_facts host{
        {"TMPDIR=/scratch", "LD_LIBRARY_PATH=/opt/lib", "SSL_CERT_FILE=/opt/ca", "KIND=host"}, 700, 700, "", "/home/none", false};
};

TEST_CASE_METHOD(scene, "a request outranks the host, which outranks defaults, and nothing outranks its GPUs") {
    wanted.defaults = {"KIND=default", "OTHER=default"};
    wanted.environment = {"PYTHONUNBUFFERED", "TMPDIR=/own", "CUDA_VISIBLE_DEVICES=0,1"};
    wanted.gpus = "";
    wanted.libraries = "/first";
    wanted.spare_libraries = "/last";
    CHECK(derive().variables == variable_map{{"CUDA_VISIBLE_DEVICES", ""},
                                             {"HOME", "/job/home"},
                                             {"KIND", "host"},
                                             {"LD_LIBRARY_PATH", "/first:/opt/lib:/last"},
                                             {"LOGNAME", "covey"},
                                             {"OTHER", "default"},
                                             {"SSL_CERT_FILE", "/opt/ca"},
                                             {"TMPDIR", "/own"},
                                             {"USER", "covey"}});
    CHECK_FALSE(derive().view);
}

TEST_CASE_METHOD(scene, "an image gets a user, a home and no paths of the host, also if it is read-only") {
    use({.root = "/image", .variables = {"HOME=/app"}, .users = "root:x:0:0::/root:/bin/sh\n"});
    const launch made = derive();
    CHECK(made.variables == variable_map{{"HOME", "/covey/home"},
                                         {"KIND", "host"},
                                         {"LOGNAME", "covey"},
                                         {"PATH", default_path},
                                         {"PYTHONUNBUFFERED", "1"},
                                         {"TMPDIR", "/tmp"},
                                         {"USER", "covey"}});
    CHECK(made.earlier_home == "/app");
    CHECK(made.files.at(made.view.value().mounts.at("/etc/passwd").source).starts_with("covey:x:700:700::/covey/home:"));

    use({.root = "/image", .variables = {"HOME=/app"}, .is_writable = true, .users = "web:x:700:700::/app:/bin/sh\n"});
    CHECK((derive().variables.at("HOME") == "/app" && derive().variables.at("USER") == "web"));
    CHECK_FALSE(derive().view.value().mounts.contains("/etc/passwd"));
}

}  // namespace launch_cases

#include <covey/sched/concurrency.hpp>

#include <catch2/catch.hpp>

#include <covey/sched/detail/gpu_devices.hpp>
#include <covey/sched/machine.hpp>
#include <covey/sched/pool.hpp>
#if __has_include(<covey/sched/detail/cgroup.hpp>)
#include <covey/sched/detail/cgroup.hpp>
#define COVEY_TEST_HAS_CGROUP 1
#endif

#include <sched.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>
#include <sstream>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_sched_concurrency {

using namespace covey;

namespace {

/// Sets an environment variable, and puts it back as it was.
class with_environment {
public:
    with_environment(const char* name, const char* value) : m_name(name) {
        if (const char* before = std::getenv(name)) m_before = before;
        if (value != nullptr) {
            setenv(name, value, 1);
        } else {
            unsetenv(name);
        }
    }
    with_environment(const with_environment&) = delete;
    with_environment& operator=(const with_environment&) = delete;
    ~with_environment() {
        if (m_before) {
            setenv(m_name, m_before->c_str(), 1);
        } else {
            unsetenv(m_name);
        }
    }

private:
    const char* m_name;
    std::optional<std::string> m_before;
};

unsigned cpus_in_mask() {
    cpu_set_t mask;
    CPU_ZERO(&mask);
    REQUIRE(sched_getaffinity(0, sizeof mask, &mask) == 0);
    return static_cast<unsigned>(CPU_COUNT(&mask));
}
unsigned concurrency_with(const char* threads) {
    const with_environment set("COVEY_THREADS", threads);
    return default_concurrency();
}

/// A folder of files as the kernel shows them, gone at the end.
class groups_folder {
public:
    groups_folder() : m_path(std::filesystem::temp_directory_path() / ("covey-cgroup-" + std::to_string(getpid()))) {
        std::filesystem::create_directories(m_path);
    }
    groups_folder(const groups_folder&) = delete;
    groups_folder& operator=(const groups_folder&) = delete;
    ~groups_folder() {
        std::error_code ignored;
        std::filesystem::remove_all(m_path, ignored);
    }
    void write(const std::string& file, const std::string& text) const {
        const std::filesystem::path path = m_path / file;
        std::filesystem::create_directories(path.parent_path());
        std::ofstream(path) << text << "\n";
    }
    std::string path() const { return m_path.string(); }

private:
    std::filesystem::path m_path;
};

}  // namespace

TEST_CASE("available_cpus counts the CPUs this thread may run on", "[sched]") {
    CHECK(available_cpus() == cpus_in_mask());
    CHECK(available_cpus() >= 1);
    unsigned with_one = 0;
    std::thread([&] {
        cpu_set_t mask;
        REQUIRE(sched_getaffinity(0, sizeof mask, &mask) == 0);
        int first = 0;
        while (!CPU_ISSET(first, &mask)) ++first;
        CPU_ZERO(&mask);
        CPU_SET(first, &mask);
        REQUIRE(sched_setaffinity(0, sizeof mask, &mask) == 0);
        with_one = available_cpus();
    }).join();
    CHECK(with_one == 1);
}

TEST_CASE("the default concurrency is at least 1 and at most the CPUs", "[sched]") {
    const unsigned n = concurrency_with(nullptr);
    CHECK(n >= 1);
    CHECK(n <= available_cpus());
}

TEST_CASE("COVEY_THREADS is a number of at least 1, or nothing", "[sched]") {
    const unsigned otherwise = concurrency_with(nullptr);
    CHECK(concurrency_with("1") == 1);
    CHECK(concurrency_with("7") == 7);
    CHECK(concurrency_with("  7") == 7);
    CHECK(concurrency_with("0007") == 7);
    CHECK(concurrency_with("1000000") == 4096);
    CHECK(concurrency_with("") == otherwise);
    CHECK(concurrency_with("0") == otherwise);
    CHECK(concurrency_with("-3") == otherwise);
    CHECK(concurrency_with("many") == otherwise);
    const with_environment set("COVEY_THREADS", "3");
    const pool threads;
    CHECK(threads.concurrency() == 3);
    const pool explicitly({.threads = 2});
    CHECK(explicitly.concurrency() == 2);
}

#ifdef COVEY_TEST_HAS_CGROUP
TEST_CASE("what a control group of version 2 grants", "[sched]") {
    const groups_folder folder;
    CHECK(detail::cgroup_cpus(folder.path()) == 0);
    const auto granted = [&](const char* text) {
        folder.write("cpu.max", text);
        return detail::cgroup_cpus(folder.path());
    };
    CHECK(granted("max 100000") == 0);
    CHECK(granted("100000 100000") == 1);
    CHECK(granted("150000 100000") == 2);
    CHECK(granted("200000 100000") == 2);
    CHECK(granted("200001 100000") == 3);
    CHECK(granted("1000 100000") == 1);
    CHECK(granted("50000 20000") == 3);
    CHECK(granted("9999999999999 1") == 4096);
    CHECK(granted("0 100000") == 0);
    CHECK(granted("100000 0") == 0);
    CHECK(granted("-1 100000") == 0);
    CHECK(granted("100000") == 0);
    CHECK(granted("") == 0);
    CHECK(granted("what is this") == 0);
}

TEST_CASE("what a control group of version 1 grants", "[sched]") {
    const groups_folder folder;
    folder.write("cpu.cfs_quota_us", "-1");
    CHECK(detail::cgroup_cpus(folder.path()) == 0);
    folder.write("cpu.cfs_period_us", "100000");
    CHECK(detail::cgroup_cpus(folder.path()) == 0);
    folder.write("cpu.cfs_quota_us", "250000");
    CHECK(detail::cgroup_cpus(folder.path()) == 3);
}

TEST_CASE("what control groups grant of the memory", "[sched]") {
    const groups_folder groups;
    const auto least = [&](const char* where) {
        std::istringstream text(where);
        return covey::detail::cgroup_memory_mib(text, groups.path());
    };
    groups.write("memory.max", "max");
    CHECK(least("0::/") == 0);
    groups.write("a/memory.max", "1073741824");
    groups.write("a/b/memory.max", "2147483648");
    CHECK(least("0::/a/b") == 1024);
    groups.write("a/b/memory.high", "max");
    CHECK(least("0::/a/b") == 1024);
    groups.write("a/b/memory.high", "268435456");
    CHECK(least("0::/a/b") == 256);
    groups.write("a/memory.high", "4294967296");
    CHECK(least("0::/a") == 1024);
    groups.write("memory/c/memory.limit_in_bytes", "536870912");
    groups.write("memory/memory.limit_in_bytes", "9223372036854771712");  // none
    CHECK(least("4:memory:/c\n3:cpu:/a") == 512);
    CHECK(least("4:memory:/") == 0);
    CHECK(machine_memory_mib() > 0);
}

TEST_CASE("the GPUs that a process may use are those that CUDA shows it", "[sched]") {
    const auto with = [](const char* visible) {
        const with_environment set("CUDA_VISIBLE_DEVICES", visible);
        return machine_gpus();
    };
    using names = std::vector<std::string>;
    CHECK(with("2,0,GPU-8f1c") == names{"2", "0", "GPU-8f1c"});
    CHECK(with("0,-1,1") == names{"0"});
    CHECK(with("").empty());
    CHECK(with("-1").empty());
    // Source: CUDA's Programming Guide, "CUDA Environment Variables".
    CHECK(with("MIG-a, 1,-2,3") == names{"MIG-a", " 1"});
    CHECK(with("none").empty());
}

TEST_CASE("GPUs without an accessible device file are not counted", "[sched]") {
    const groups_folder root;
    CHECK(detail::count_accessible_gpus(root.path(), true) == 0);
    for (const std::string n : {"0", "3", "12"})
        root.write("proc/driver/nvidia/gpus/0000:" + n + ":00.0/information", "Model: \t\t A GPU\nDevice Minor: \t " + n);
    CHECK(detail::count_accessible_gpus(root.path(), false) == 0);  // PrivateDevices=yes
    CHECK(detail::count_accessible_gpus(root.path(), true) == 3);   // a host before its first CUDA program
    root.write("dev/nvidiactl", "");
    root.write("dev/nvidia12", "");
    CHECK(detail::count_accessible_gpus(root.path(), true) == 1);  // a container with one GPU
    root.write("dev/nvidia3", "");
    CHECK(detail::count_accessible_gpus(root.path(), false) == 2);
}

TEST_CASE("the tightest limit between a process's group and the root counts", "[sched]") {
    const groups_folder folder;
    const auto granted = [&](const char* groups) {
        std::istringstream text(groups);
        return detail::cgroup_cpus(text, folder.path());
    };
    folder.write("a/cpu.max", "800000 100000");
    folder.write("a/b/cpu.max", "300000 100000");
    folder.write("a/b/c/cpu.max", "max 100000");
    CHECK(granted("0::/a/b/c\n") == 3);
    CHECK(granted("0::/a\n") == 8);
    CHECK(granted("0::/\n") == 0);
    folder.write("cpu.max", "500000 100000");  // a container sees its own group here
    CHECK(granted("0::/not/there\n") == 5);
    CHECK(granted("0::/\n") == 5);
    CHECK(granted("0::/a/b/c\n") == 3);
    CHECK(granted("") == 0);
    CHECK(granted("no colons\n") == 0);

    folder.write("cpu/job/cpu.cfs_quota_us", "200000");
    folder.write("cpu/job/cpu.cfs_period_us", "100000");
    folder.write("cpu/other/cpu.cfs_quota_us", "100000");
    folder.write("cpu/other/cpu.cfs_period_us", "100000");
    CHECK(granted("4:cpu,cpuacct:/job\n") == 2);
    CHECK(granted("4:cpuacct,cpu:/job\n") == 2);
    // Groups of other controllers have other paths, and do not count.
    CHECK(granted("4:cpu,cpuacct:/job\n3:cpuset:/other\n2:memory:/other\n") == 2);
    CHECK(granted("3:cpuset:/other\n1:name=systemd:/other\n") == 0);
}
#endif

}  // namespace covey_test_sched_concurrency

#include <peerd/launch/process_table.hpp>

#include <covey/util/cgroup.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include <sched.h>
#include <sys/stat.h>

namespace peerd {

namespace {

std::uint64_t object_store_bytes(int pid) {
    std::uint64_t bytes = 0;
    for_each_numbered(("/proc/" + std::to_string(pid) + "/fd").c_str(), [&bytes](int directory, const char* name, int) {
        std::array<char, 64> target{};
        if (readlinkat(directory, name, target.data(), target.size() - 1) < 0) return;
        if (!std::string_view(target.data()).starts_with("/memfd:covey-objects")) return;
        // A neighbour's segment is open read-only, and counts there.
        struct stat status{};
        if (fstatat(directory, name, &status, AT_SYMLINK_NOFOLLOW) != 0 || (status.st_mode & S_IWUSR) == 0) return;
        if (fstatat(directory, name, &status, 0) == 0) bytes += static_cast<std::uint64_t>(status.st_blocks) * 512;
    });
    return bytes;
}

}  // namespace

process_facts facts_in(const std::string& folder) {
    const std::string line = covey::util::read_kernel_file(folder + "/stat");
    const std::size_t begin = line.find('('), end = line.rfind(") ");
    if (begin == std::string::npos || end == std::string::npos || end + 4 > line.size()) return {};
    return {line.substr(begin + 1, end - begin - 1), line[end + 2], static_cast<pid_t>(std::strtol(line.c_str() + end + 4, nullptr, 10))};
}

process_table::process_table() : m_measured_ns(std::chrono::nanoseconds(std::chrono::steady_clock::now().time_since_epoch()).count()) {
    const std::int64_t tick_ns = 1'000'000'000 / sysconf(_SC_CLK_TCK);
    const auto page_bytes = static_cast<std::uint64_t>(sysconf(_SC_PAGESIZE));
    for_each_numbered("/proc", [&](int directory, const char* name, int pid) {
        const covey::detail::descriptor file(openat(directory, (std::string(name) + "/stat").c_str(), O_RDONLY | O_CLOEXEC));
        std::array<char, 1024> text{};
        const ssize_t size = read(file.get(), text.data(), text.size() - 1);
        char* at = std::strrchr(text.data(), ')');  // the end of the name, which may contain anything
        if (size <= 0 || at == nullptr || std::strlen(at) < 4) return;
        at += 3;
        std::array<std::int64_t, 25> field{};  // numbered as in proc(5)
        for (std::size_t i = 4; i < field.size(); ++i) field[i] = std::strtoll(at, &at, 10);
        m_entries[pid] = {(field[14] + field[15]) * tick_ns, (field[16] + field[17]) * tick_ns,
                          static_cast<std::uint64_t>(field[24]) * page_bytes};
        m_children.emplace(static_cast<int>(field[4]), pid);
    });
}

process_usage process_table::of_process(int pid) const {
    const auto at = m_entries.find(pid);
    if (at == m_entries.end()) return {m_measured_ns};
    return {m_measured_ns, at->second.cpu_ns, at->second.resident_bytes};
}

process_usage process_table::of_tree(int pid) const {
    process_usage sum{m_measured_ns};
    std::set<int> seen;  // pids may be reused while the table is read
    for (std::vector<int> left{pid}; !left.empty();) {
        const auto at = m_entries.find(left.back());
        left.pop_back();
        if (at == m_entries.end() || !seen.insert(at->first).second) continue;
        sum.cpu_ns += at->second.cpu_ns + at->second.reaped_cpu_ns;
        sum.resident_bytes += at->second.resident_bytes;
        sum.object_bytes += object_store_bytes(at->first);
        const auto [first, last] = m_children.equal_range(at->first);
        for (auto child = first; child != last; ++child) left.push_back(child->second);
    }
    return sum;
}

unsigned usable_cpus() {
    cpu_set_t set;
    return sched_getaffinity(0, sizeof set, &set) == 0 ? static_cast<unsigned>(std::max(CPU_COUNT(&set), 1)) : 1;
}

}  // namespace peerd

// The commands of a peer that have finished a trial and wait for another.
#pragma once

#include <covey/process/process.hpp>

#include <algorithm>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>

namespace covey::tune::detail {

/// A service of each peer, whose end kills the commands. For each set of GPUs, it holds no more than have run at once. Thread-safe.
class idle_commands {
public:
    struct entry {
        process running;
        std::uint64_t run = 0;
        std::map<std::string, std::optional<std::string>> variables;
    };

    void add(std::uint64_t gpus, entry idle) {
        const std::lock_guard lock(m_mutex);
        m_by_gpus.emplace(gpus, std::move(idle));
    }

    /// Returns a command of this run that was started with these GPUs and the variables of `wanted`. If there is none, it ends one that
    /// the caller's new command replaces.
    std::optional<process> take(std::uint64_t gpus, std::uint64_t run, const command& wanted) {
        const std::lock_guard lock(m_mutex);
        const auto [begin, end] = m_by_gpus.equal_range(gpus);
        const auto fits = [&](const auto& each) { return each.second.run == run && each.second.variables == wanted.spec().variables; };
        if (const auto found = std::find_if(begin, end, fits); found != end) return std::move(m_by_gpus.extract(found).mapped().running);
        if (begin != end) m_by_gpus.erase(begin);
        return std::nullopt;
    }

    /// Returns what tells an idle command its next trial: a line with a size, and then the arguments and the directory, with zeros between.
    static std::string request_for(const command& wanted) {
        std::string words;
        for (const std::string& each : wanted.spec().arguments) words.append(each).push_back('\0');
        words += wanted.spec().directory;
        return std::to_string(words.size()).append("\n").append(words);
    }

private:
    std::mutex m_mutex;
    std::multimap<std::uint64_t, entry> m_by_gpus;
};

}  // namespace covey::tune::detail

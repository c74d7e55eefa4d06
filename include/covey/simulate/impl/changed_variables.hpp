// Environment variables that a simulated job sees.
#pragma once

#include <cstdlib>
#include <map>
#include <optional>
#include <string>

namespace covey::sim::detail {

/// Restores the variables when it is destroyed.
class changed_variables {
public:
    changed_variables() = default;
    changed_variables(const changed_variables&) = delete;
    changed_variables& operator=(const changed_variables&) = delete;
    // NOLINTBEGIN(concurrency-mt-unsafe): the job's own code must see them, and it has one thread
    ~changed_variables() {
        for (const auto& [name, value] : m_before) value ? ::setenv(name.c_str(), value->c_str(), 1) : ::unsetenv(name.c_str());
    }

    void set(const char* name, const std::string& value) {
        const char* const before = std::getenv(name);
        m_before.try_emplace(name, before != nullptr ? std::optional<std::string>(before) : std::nullopt);
        ::setenv(name, value.c_str(), 1);
    }
    // NOLINTEND(concurrency-mt-unsafe)

private:
    std::map<std::string, std::optional<std::string>> m_before;
};

}  // namespace covey::sim::detail

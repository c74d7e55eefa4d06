// A file that holds the percentage of a job that is done, for scripts.
#pragma once

#include <cstddef>
#include <cstdio>
#include <mutex>
#include <string>
#include <utility>

class progress_file {
public:
    /// Rewrites `file` with each new percentage of `total` steps. An empty name disables it.
    progress_file(std::size_t total, std::string file) : m_total(total), m_file(std::move(file)) { (*this)(0); }

    /// So many steps are done: for `covey::map`, which says so on any thread, and not always in order.
    void operator()(std::size_t done) {
        const std::lock_guard lock(m_mutex);
        const int percent = m_total == 0 ? 100 : static_cast<int>(done * 100 / m_total);
        if (percent <= m_shown) return;
        m_shown = percent;
        if (!m_file.empty()) write();
    }

private:
    /// Whoever reads the file sees the old percentage or the new one, never half of it.
    void write() {
        const std::string next = m_file + ".new";
        std::FILE* out = std::fopen(next.c_str(), "w");
        bool written = out != nullptr && std::fprintf(out, "%d\n", m_shown) > 0;
        if (out != nullptr && std::fclose(out) != 0) written = false;
        if (written && std::rename(next.c_str(), m_file.c_str()) == 0) return;
        std::fprintf(stderr, "warning: the progress cannot be written to %s\n", m_file.c_str());
        m_file.clear();
    }

    std::mutex m_mutex;
    std::size_t m_total;
    std::string m_file;
    int m_shown = -1;
};

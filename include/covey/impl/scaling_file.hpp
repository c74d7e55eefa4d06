// How a launcher and the processes of a job exchange node types, demand and the time left to drain.
#pragma once

#include <covey/call/demand.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/core/hash.hpp>
#include <covey/wire/codec.hpp>

#include <optional>
#include <string>

#include <fcntl.h>
#include <unistd.h>

namespace covey::detail {

inline constexpr const char* leave_when_idle_variable = "COVEY_LEAVE_WHEN_IDLE";
inline constexpr const char* drain_timeout_variable = "COVEY_DRAIN_TIMEOUT";

/// An in-memory file of a launcher with three slots, each of which has one writer and holds its latest value. A read returns nothing if
/// the slot is empty, is being written, or has a format of another release. Never blocks. Thread-safe.
class scaling_file {
public:
    static constexpr const char* variable = "COVEY_SCALING_FILE";

    /// If `path` is not an accessible in-memory file, nothing is read or written.
    explicit scaling_file(const std::string& path) noexcept : m_file(::open(path.c_str(), O_RDWR | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)) {
        if (m_file && ::fcntl(m_file.get(), F_GET_SEALS) < 0) m_file.reset();
    }

    void write_node_types(const std::vector<node_type>& types) const { write(0, types); }
    std::optional<std::vector<node_type>> read_node_types() const { return read<std::vector<node_type>>(0); }
    void write_demand(const job_demand& waiting) const { write(1, waiting); }
    std::optional<job_demand> read_demand() const { return read<job_demand>(1); }
    void write_drain_ms(std::uint32_t limit) const { write(2, limit); }
    std::optional<std::uint32_t> read_drain_ms() const { return read<std::uint32_t>(2); }

private:
    static constexpr off_t slot_bytes = off_t{4} << 20;
    static constexpr std::uint32_t version = 1;

    struct header {
        std::uint32_t format = 0;
        std::uint32_t size = 0;
        std::uint64_t checksum = 0;
    };
    static constexpr std::size_t max_size = static_cast<std::size_t>(slot_bytes) - sizeof(header);

    template <class T>
    void write(off_t slot, const T& value) const {
        if (!m_file) return;
        byte_buffer body, all;
        wire::encode(body, value);
        if (body.size() > max_size) return;
        const header front{version, static_cast<std::uint32_t>(body.size()), fnv1a(as_text(body.view()))};
        all.append(&front, sizeof front);
        all.append(body.view());
        static_cast<void>(!::pwrite(m_file.get(), all.data(), all.size(), slot * slot_bytes));
    }

    template <class T>
    std::optional<T> read(off_t slot) const {
        header front;
        if (!m_file || ::pread(m_file.get(), &front, sizeof front, slot * slot_bytes) != static_cast<ssize_t>(sizeof front)) return {};
        if (front.format != version || front.size > max_size) return {};
        std::string body(front.size, '\0');
        const ssize_t size = ::pread(m_file.get(), body.data(), body.size(), slot * slot_bytes + static_cast<off_t>(sizeof front));
        if (size != static_cast<ssize_t>(body.size()) || fnv1a(std::string_view(body)) != front.checksum) return {};
        try {
            T value{};
            wire::decode_into(as_bytes_view(body), value);
            return value;
        } catch (const error&) {
            return {};
        }
    }

    descriptor m_file;
};

}  // namespace covey::detail

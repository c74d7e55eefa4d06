// Memory of other processes, read and written without their doing: libfabric's RMA, awaited.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/device_memory.hpp>
#include <covey/core/time.hpp>
#include <covey/fabric/provider.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::fabric {

/// What allows whoever has it to use some memory of another process. It travels, in calls only: it is a key.
struct remote_memory {
    std::vector<std::byte> address;  ///< whose, as libfabric writes addresses
    std::uint64_t first = 0;         ///< where it begins, as the device of its process counts
    std::uint64_t bytes = 0;         ///< how many there are
    std::uint64_t key = 0;           ///< what the device wants to see

    /// A part of it.
    remote_memory part(std::uint64_t from, std::uint64_t size) const { return {address, first + from, size, key}; }
};

/// What others may do with memory. Read and write goes here and there in any case.
/// On iWARP, others can write to every region that can be the destination of `read`; `share_read_only` prevents that.
enum class access : std::uint8_t { none, read, write };

class port;

/// Memory that the network's device knows. While it is there, others do with it what they may, and after it nothing; but what they have
/// read at that moment may be the old bytes or the new ones, without an error: keep it until they say that they are done.
class region {
public:
    region(const region&) = delete;
    region& operator=(const region&) = delete;
    ~region();

    /// The memory itself.
    std::span<std::byte> bytes() const noexcept { return m_bytes; }
    /// What others need to use it, to be sent to them.
    remote_memory where() const;

private:
    friend class port;
    struct registration;
    region(std::span<std::byte> bytes, std::unique_ptr<registration> registered) noexcept;

    const std::span<std::byte> m_bytes;
    const std::unique_ptr<registration> m_registered;
};

/// Which device a port is for, and where it listens.
struct port_options {
    std::string provider;  ///< its name; empty: the first that can be taken, hardware first
    std::string
        address;  ///< of this machine, to listen on; empty: that of the hardware, and of TCP loopback, for who reaches a port needs but a key
    std::string device{};        ///< the card, as `peerd fabric` lists it; empty: the first that opens
    bool hardware_only = false;  ///< throw instead of using TCP when no card opens
    /// Accepts a provider that lets others write to read-only regions: efa before libfabric 2.5, and verbs with its registration cache.
    /// Unset: as COVEY_ALLOW_UNENCRYPTED_RDMA says.
    std::optional<bool> allow_unenforced_access{};
};

/// When a read gives up. Neither limit ends a slow read that makes progress.
struct read_limits {
    /// Without a connection for this long, it throws errc::link_lost. Zero: 3 s, or 8 s on verbs, which repeats a lost request after 6 s.
    time_span connect_timeout{};
    /// If the other port completes no transfer of up to 1 MiB for this long, it throws errc::timed_out. Zero: no limit.
    time_span stall_timeout{};
};

/// Where this process takes part in a fabric: one for all peers that it talks to, with a thread of its own that sleeps while nothing is under
/// way. Thread-safe. What is awaited ends with errc::link_lost when the other process ends, or refuses; one that is silent has to be given up with
/// `forget`, by who knows that it is gone. Who is asked to stop does so at once; the memory that is read into stays until nothing writes there.
class port {
public:
    /// Blocks for half a second or so. Throws errc::unreachable where no provider can be taken, and says why.
    explicit port(const port_options& options = {});
    port(const port&) = delete;
    port& operator=(const port&) = delete;
    /// What is under way ends with errc::shut_down.
    ~port();

    /// Its name, as libfabric has it.
    const std::string& provider() const noexcept;
    /// Whether a device moves the bytes, and not this machine's processors.
    bool is_hardware() const noexcept;
    /// Its name, device and address.
    const std::string& description() const noexcept;
    /// Returns its entry of `providers()`.
    const fabric::provider& card() const noexcept;
    /// Returns the errors of preferred providers and cards that did not open; empty if the first choice did.
    const std::string& open_errors() const noexcept;

    /// `keeper` is kept as long as the device may use the memory. Throws errc::out_of_memory.
    std::shared_ptr<const region> share(std::span<std::byte> memory, access others, std::shared_ptr<const void> keeper = nullptr) const;
    /// Shares memory that nobody writes, such as a read-only mapping. The region cannot be the destination of `read`.
    std::shared_ptr<const region> share_read_only(std::span<const std::byte> memory, std::shared_ptr<const void> keeper = nullptr) const;
    /// GPUDirect: the same of memory of a GPU, which the host must not touch. Throws errc::unreachable where `why_no_gpus` says why.
    std::shared_ptr<const region> share(const device_memory& memory, access others, std::shared_ptr<const void> keeper = nullptr) const;
    /// Shares memory of a GPU for reading only. The region cannot be the destination of `read`. Throws as `share` does.
    std::shared_ptr<const region> share_device_read_only(const device_memory& memory, std::shared_ptr<const void> keeper = nullptr) const;
    /// Why its device does not reach the memory of GPUs. Empty: it says that it does.
    const std::string& why_no_gpus() const noexcept;

    /// Fills `to`, from its element `at` on.
    task<void> read(remote_memory from, std::shared_ptr<const region> to, std::size_t at = 0, read_limits limits = {}) const;
    /// All of `to` gets what is in `from`, from `at` on. When it ends the other side has received the bytes, but on verbs they may
    /// still be in its card. To tell the owner that they are in memory, write the last part with `write_with_immediate`.
    task<void> write(std::shared_ptr<const region> from, remote_memory to, std::size_t at = 0) const;
    /// The same of at most a MiB; when the bytes are there the other port gets the number.
    /// Throws errc::unreachable if the provider has no such operation, as on cxi.
    task<void> write_with_immediate(std::shared_ptr<const region> from, remote_memory to, std::uint32_t immediate,
                                    std::size_t at = 0) const;
    /// The next number that somebody has sent here, in the order in which they came; at most 4096 wait, further ones are lost.
    task<std::uint32_t> next_immediate() const;

    /// Whoever has that address is gone: what is under way to him ends with errc::peer_lost.
    void forget(const std::vector<std::byte>& address) const;

private:
    friend class region;
    struct state;
    /// `on_gpu`: what is known of the memory if it is there; null: it is not.
    std::shared_ptr<const region> share(std::span<std::byte> memory, const device_memory* on_gpu, access others,
                                        std::shared_ptr<const void> keeper, bool is_writable = true) const;

    std::shared_ptr<state> m_state;
};

}  // namespace covey::fabric

#ifndef COVEY_COMPILED
#include <covey/fabric/impl/port.ipp>
#include <covey/fabric/impl/port_senders.ipp>
#include <covey/fabric/impl/port_thread.ipp>
#endif

// What stands in for the operating system while a job is simulated.
#pragma once

#include <covey/core/error.hpp>
#include <covey/core/function.hpp>
#include <covey/core/time.hpp>

#include <coroutine>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

namespace covey {

struct function_entry;

/// Serves what a library needs beyond its `environment`, on the thread that runs `sim::check`.
class simulated_system {
public:
    /// Returns this thread's, which is null unless it is simulating a job.
    static simulated_system*& current() noexcept {
        static constinit thread_local simulated_system* instance = nullptr;
        return instance;
    }

    /// Returns the time since 1970, by the simulated clock if this thread has one, and otherwise by the system's.
    static std::chrono::nanoseconds wall_clock() noexcept {
        return current() != nullptr ? current()->wall_time() : std::chrono::system_clock::now().time_since_epoch();
    }

    /// Returns a number that tells an object from all others that exist, for messages. In a simulation it is not the address.
    static std::uint64_t identity_of(const void* object) noexcept {
        return current() != nullptr ? current()->number_of(object) : reinterpret_cast<std::uintptr_t>(object);
    }

    /// Numbers addresses in the order of their first use.
    virtual std::uint64_t number_of(const void* object) noexcept = 0;
    /// Runs `work` a little later on the current peer, unless that is killed first.
    virtual void run_blocking(unique_function<void()> work) = 0;
    /// Returns the simulated time since 1970.
    virtual std::chrono::nanoseconds wall_time() const noexcept = 0;
    /// Returns bits that follow from the seed.
    virtual std::uint64_t random() noexcept = 0;
    /// Returns where covey::storage keeps its blobs. All hosts share it, and it is empty when a run begins.
    virtual std::shared_ptr<void>& storage() noexcept = 0;
    /// Ends the check with this message, even if the job catches the error.
    virtual void refuse(std::string message) noexcept = 0;
    /// Holds the current peer's worker for the time that a call of the function takes, and then resumes the coroutine. Returns false
    /// instead if it takes none.
    virtual bool spend_call_time(const function_entry& /*function*/, std::coroutine_handle<> /*waiter*/) { return false; }
    /// Notes that a message may contain padding, whose bytes differ between equal runs.
    virtual void note_padding() noexcept {}

protected:
    ~simulated_system() = default;
};

/// Throws errc::bad_argument if this thread is simulating a job. `action` continues "a simulated peer cannot".
inline void refuse_if_simulated(std::string_view action) {
    simulated_system* const system = simulated_system::current();
    if (system == nullptr) return;
    const std::string message = std::string("a simulated peer cannot ").append(action);
    system->refuse(message);
    throw error(errc::bad_argument, message);
}

}  // namespace covey

// What Python peers send each other. The bytes are pickles, which C++ never reads.
#pragma once

#include <python/native/extension.hpp>

#include <covey/actor/actor.hpp>
#include <covey/object/range.hpp>

#include <atomic>
#include <chrono>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>
#include <variant>
#include <vector>

namespace pycovey {

class instance;
class shared_future;

/// The runtime must see the handles in a pickle to keep them alive, so the pickle has only their positions.
using handle = std::variant<covey::byte_object, covey::actor<instance>, covey::actor<shared_future>>;

/// A large result has no bytes, and is in the object of its last handle. _pickling.py has the formats.
struct payload {
    std::string bytes;
    std::vector<handle> handles;
    std::uint64_t digest = 0;  ///< of the object of a large result that may be recomputed; 0: it is not compared
};
using payload_ptr = std::shared_ptr<const payload>;

using fetched_objects = std::map<covey::byte_object, std::shared_ptr<const foreign::byte_view>>;
using lost_inputs = std::vector<extension::lost_input>;

/// Decides between starting a call and cancelling it. Sending it to another peer starts it.
class claim {
public:
    using clock = std::chrono::steady_clock;
    enum class state : std::uint8_t { pending, started, cancelled };
    struct record {
        std::atomic<state> is{state::pending};
        std::atomic<clock::time_point> started_at{};
    };

    claim() = default;
    explicit claim(std::shared_ptr<record> shared) noexcept : m_shared(std::move(shared)) {}

    /// Returns false if the call was cancelled first.
    bool start() const noexcept {
        state before = state::pending;
        if (m_shared == nullptr) return m_may_start;
        if (!m_shared->is.compare_exchange_strong(before, state::started)) return before == state::started;
        m_shared->started_at.store(clock::now(), std::memory_order_relaxed);
        return true;
    }
    /// The call has come back without having run, and can be cancelled again.
    void undo_start() const noexcept {
        state before = state::started;
        if (m_shared != nullptr && m_shared->is.compare_exchange_strong(before, state::pending))
            m_shared->started_at.store({}, std::memory_order_relaxed);
    }

private:
    friend covey::wire::layout<claim>;

    std::shared_ptr<record> m_shared;  // at the caller
    bool m_may_start = true;           // elsewhere
};

}  // namespace pycovey

template <>
struct covey::wire::layout<pycovey::claim> {
    using parts = type_list<bool>;

    template <class Out>
    static void save(Out& out, const pycovey::claim& from) {
        out(from.start());
    }
    template <class In>
    static void load(In& in, pycovey::claim& to) {
        to.m_shared = nullptr;
        in(to.m_may_start);
    }
};

namespace pycovey {

/// The same numbers are in _protocol.py. @{
enum class action : std::uint8_t { call, create, call_method, open, open_method, next, drop, foreign, cancel, interrupt };
enum class status : std::uint8_t {
    returned,
    raised,
    raised_retryable,
    refused,
    ended,
    cancelled,
    failed,
    stale,    ///< the interpreter has old code, and has not run it
    crashed,  ///< the interpreter has ended; the bytes say how, and the code is `peer_lost` if a task's was killed
    pending,  ///< a task has not started, and must be queued again; a method has, and `instance::collect` gives its outcome
    printed,  ///< this and the next are frames that precede an interpreter's answer
    started,
    lost,  ///< it has not run, because results that it needs are gone
};
/// What output is, besides the files 1 and 2. An `item` of a generator stays with its job.
enum class output_kind : std::uint8_t { log_record = 3, warning, drawn, file_part, last_files, failure, item };
/// @}

/// How a call or actor uses its interpreter.
struct terms {
    std::string title{};            ///< for messages
    std::uint32_t threads = 0;      ///< of its thread pools; 0: a worker's share
    std::uint32_t retries = 0;      ///< after its interpreter has ended
    double time_limit_s = 0;        ///< of running time; 0: none
    std::uint64_t initializer = 0;  ///< the key of code that the interpreter runs first
    std::uint64_t holder = 0;       ///< the same for the calls of one map, which hold their GPUs together, or of one gang call; or 0
    bool is_shared = false;         ///< with other actors
    std::uint16_t returns = 0;      ///< the number of results, if it is several
    std::string resources{};        ///< what it holds, for `covey.context`
    std::uint32_t max_calls = 0;    ///< with this title, after which the interpreter ends; 0: no limit
};

struct order {
    action what = action::call;
    std::uint64_t id = 0;        ///< among the calls of `origin`
    std::uint64_t function = 0;  ///< the key of code that `origin` has; 0: `data` includes the function
    std::uint64_t modules = 0;   ///< the key of the caller's modules and settings; 0: `data` includes them
    covey::peer_id origin{};
    covey::peer_id printer{};  ///< gets the output; none: it goes to the process's own files
    terms how{};
    claim start{};
    payload_ptr data{};
    std::vector<payload_ptr> inputs{};     ///< the results of the futures among the arguments
    std::uint32_t attempt = 0;             ///< how often it may have run before
    std::vector<std::string> variables{};  ///< of a rank of a gang or a threaded task, as NAME=value
    bool reports_start = false;            ///< `origin` waits for send_start_notice
};

/// What an actor needs besides the call of its constructor.
struct actor_plan {
    std::string identity;  ///< which each handle in Python knows
    std::string name;
    std::string description;  ///< for handles that find it by name
    std::uint32_t restarts = 0;
    bool may_share = false;      ///< an interpreter, if its host has too many
    bool reports_start = false;  ///< its creator waits to hear that it has its resources
    std::string gang{};          ///< its name, if the actor is a rank of one
    std::vector<covey::peer_id> rank_peers{};
    bool is_pooled = false;  ///< all instances of a pool have one identity
};

struct outcome {
    status is = status::returned;
    // NOLINTNEXTLINE(bugprone-invalid-enum-default-initialization): as in std::error_code, 0 is no error
    covey::errc code{};  ///< after `failed`
    bool has_printed = false;
    covey::peer_id by{};
    payload data{};                ///< after `refused` and `failed`, its bytes are the reason
    std::vector<payload> parts{};  ///< in place of `data`, if the function has several results
    lost_inputs lost{};
    bool has_run = true;  ///< false if the actor was lost before the method

    std::size_t count() const noexcept { return parts.empty() ? 1 : parts.size(); }
    const payload& part(std::size_t index) const { return parts.empty() ? data : parts.at(index); }
    payload& part(std::size_t index) { return parts.empty() ? data : parts.at(index); }
};

inline outcome outcome_of(status is, std::string text = {}) {
    outcome made;
    made.is = is;
    made.data.bytes = std::move(text);
    return made;
}

inline outcome outcome_of(lost_inputs lost) {
    outcome made = outcome_of(status::lost);
    made.lost = std::move(lost);
    return made;
}

inline outcome failure_of(covey::errc code, const std::string& text) {
    outcome made = outcome_of(status::failed, covey::error(code, text).what());
    made.code = code;
    return made;
}

/// The interpreter has ended during a constructor. A covey::error would reach the caller without its code.
struct constructor_crash : std::runtime_error {
    using runtime_error::runtime_error;
};

/// Carries the pickled exception of a constructor, which the runtime must see as a failure.
struct pickled_exception : std::runtime_error {
    explicit pickled_exception(const std::string& what, std::string bytes = {}) : runtime_error(what), pickle(std::move(bytes)) {}

    template <class Archive>
    void serialize(Archive& archive) {
        archive(pickle, refused_by);
    }

    std::string pickle;
    covey::peer_id refused_by{};  ///< if it is set, `what` is the reason instead
};

}  // namespace pycovey

// What Python peers send each other. The bytes are pickles, which C++ never reads.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/object/range.hpp>

#include <atomic>
#include <memory>
#include <stdexcept>
#include <string>
#include <variant>
#include <vector>

namespace pycovey {

class instance;

/// The runtime must see the handles in a pickle to keep them alive, so the pickle has only their positions.
using handle = std::variant<covey::byte_object, covey::actor<instance>>;

struct payload {
    std::string bytes;
    std::vector<handle> handles;
};
using payload_ptr = std::shared_ptr<const payload>;

/// Decides between starting a call and cancelling it. Sending it to another peer starts it.
class claim {
public:
    enum class state : std::uint8_t { pending, started, cancelled };

    claim() = default;
    explicit claim(std::shared_ptr<std::atomic<state>> shared) noexcept : m_shared(std::move(shared)) {}

    /// Returns false if the call was cancelled first.
    bool start() const noexcept {
        state before = state::pending;
        if (m_shared == nullptr) return m_may_start;
        return m_shared->compare_exchange_strong(before, state::started) || before == state::started;
    }

private:
    friend covey::wire::layout<claim>;

    std::shared_ptr<std::atomic<state>> m_shared;  // at the caller
    bool m_may_start = true;                       // elsewhere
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

/// The same numbers are in _protocol.py.
enum class action : std::uint8_t { call, create, call_method, open, open_method, next, drop, foreign };
enum class status : std::uint8_t { returned, raised, raised_retryable, refused, ended, cancelled, failed };

struct order {
    action what = action::call;
    std::uint64_t function = 0;  ///< the key of code that `origin` has; 0: `data` includes the function
    std::uint64_t modules = 0;   ///< the key of the list of the caller's modules; 0: `data` includes it
    covey::peer_id origin{};
    covey::peer_id printer{};  ///< gets the output; none: it goes to the process's own files
    claim start{};
    payload_ptr data{};
    std::vector<payload_ptr> inputs{};  ///< the results of the futures among the arguments
};

struct outcome {
    status is = status::returned;
    bool has_printed = false;
    covey::peer_id by{};
    payload data{};  ///< after `refused` and `failed`, its bytes are the reason
};

/// Carries a pickled exception where the runtime must see a failure: for `retry_if`, and from a constructor.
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

// The rules of the Python process: the GIL, signals, exit and fork.
#pragma once

#include <covey/core/time.hpp>

#include <nanobind/nanobind.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <stdexcept>
#include <utility>

#include <unistd.h>

namespace pycovey {

namespace nb = nanobind;

/// Lets other Python threads run as long as it lives.
class without_gil {
public:
    without_gil() noexcept : m_state(PyEval_SaveThread()) {}
    without_gil(const without_gil&) = delete;
    without_gil& operator=(const without_gil&) = delete;
    ~without_gil() { restore(m_state); }

private:
    /// Python ends a thread that asks for the GIL during its exit by unwinding the stack, which would abort. It sleeps instead.
    [[gnu::noinline]] static void restore(PyThreadState* state) {
        struct sleeper {
            bool is_unwinding = true;
            ~sleeper() {
                while (is_unwinding) ::pause();
            }
        } guard;
        PyEval_RestoreThread(state);
        guard.is_unwinding = false;
    }

    PyThreadState* m_state;
};

/// Set in a child of `fork` if the parent had a peer. The child has none of its threads, and some of its locks are held for ever.
inline bool is_forked = false;

inline void refuse_if_forked() {
    if (!is_forked) return;
    throw std::runtime_error(
        "covey cannot be used in a forked child of a process that has used it; start the child with multiprocessing's \"spawn\" method");
}

/// Owns part of the runtime for a Python object. A forked child can neither use nor free it.
template <class T>
class owned {
public:
    explicit owned(std::shared_ptr<T> what) noexcept : m_what(std::move(what)) {}
    owned(const owned&) = default;
    owned(owned&&) noexcept = default;
    owned& operator=(const owned&) = default;
    owned& operator=(owned&&) noexcept = default;
    ~owned() {
        if (is_forked) std::construct_at(&m_what);
    }

    const std::shared_ptr<T>& get() const {
        refuse_if_forked();
        return m_what;
    }
    T* operator->() const { return get().get(); }

private:
    std::shared_ptr<T> m_what;
};

/// Repeats `wait_for(duration)` without the GIL until it returns true or the time is up, and runs signal handlers in between.
template <class Wait>
bool wait_interruptibly(std::optional<double> seconds, Wait wait_for) {
    using clock = std::chrono::steady_clock;
    constexpr std::chrono::duration<double> slice(0.05);
    const clock::time_point start = clock::now();
    for (std::chrono::duration<double> left = seconds ? std::chrono::duration<double>(*seconds) : slice;;) {
        {
            const without_gil unlocked;
            if (wait_for(std::chrono::duration_cast<covey::duration>(left > slice ? slice : left > left.zero() ? left : left.zero())))
                return true;
        }
        if (PyErr_CheckSignals() != 0) throw nb::python_error();
        if (!seconds) continue;
        left = std::chrono::duration<double>(*seconds) - (clock::now() - start);
        if (!(left > left.zero())) return false;
    }
}

}  // namespace pycovey

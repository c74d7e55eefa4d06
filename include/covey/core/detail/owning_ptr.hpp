// The part of std::unique_ptr that covey's headers need. Each std::unique_ptr<T> that they name would add 10 ms to every compilation.
#pragma once

#include <concepts>
#include <cstddef>
#include <memory>

namespace covey::detail {

template <class T>
class owning_ptr {
public:
    owning_ptr(std::nullptr_t = nullptr) noexcept {}
    explicit owning_ptr(T* owned) noexcept : m_owned(owned) {}
    owning_ptr(owning_ptr&& from) noexcept : m_owned(from.release()) {}
    template <class U>
        requires std::convertible_to<U*, T*>
    owning_ptr(std::unique_ptr<U> from) noexcept : m_owned(from.release()) {}
    owning_ptr& operator=(owning_ptr&& from) noexcept {
        reset(from.release());
        return *this;
    }
    ~owning_ptr() { destroy(m_owned); }

    T* get() const noexcept { return m_owned; }
    T& operator*() const noexcept { return *m_owned; }
    T* operator->() const noexcept { return m_owned; }
    explicit operator bool() const noexcept { return m_owned != nullptr; }
    bool operator==(std::nullptr_t) const noexcept { return m_owned == nullptr; }

    T* release() noexcept {
        T* const old = m_owned;
        m_owned = nullptr;
        return old;
    }
    void reset(T* owned = nullptr) noexcept {
        T* const old = m_owned;
        m_owned = owned;
        destroy(old);
    }

private:
    static void destroy(T* owned) noexcept {
        static_assert(sizeof(T) != 0, "T must be complete here");  // NOLINT(bugprone-sizeof-expression)
        delete owned;
    }

    T* m_owned = nullptr;
};

}  // namespace covey::detail

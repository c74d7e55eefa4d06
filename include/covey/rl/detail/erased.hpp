// Environments and policies without their types, so that runners are compiled once.
#pragma once

#include <covey/call/portable_function.hpp>
#include <covey/object/packed.hpp>
#include <covey/rl/policy.hpp>

#include <memory>
#include <tuple>

namespace covey::rl::detail {

class any_environment {
public:
    virtual ~any_environment() = default;
    virtual rl::spaces spaces() = 0;
    virtual void reset(std::uint64_t seed, std::span<float> observation) = 0;
    virtual step_result step(std::span<const float> action, std::span<float> observation) = 0;
};

class any_policy {
public:
    virtual ~any_policy() = default;
    virtual void act(const action_batch& batch) = 0;
};

/// A serialized value and the function that makes an Interface of it.
template <class Interface>
struct factory {
    portable_function<std::unique_ptr<Interface>(const packed&)> make;
    packed value;

    std::unique_ptr<Interface> operator()() const { return make(value); }
};
using environment_factory = factory<any_environment>;
using packed_policy = factory<any_policy>;

template <class E, class... Args>
class erased_environment final : public any_environment {
public:
    static std::unique_ptr<any_environment> make(const packed& args) { return std::make_unique<erased_environment>(args); }

    explicit erased_environment(const packed& args) : m_simulator(std::make_from_tuple<E>(args.unpack<std::tuple<Args...>>())) {}

    rl::spaces spaces() override {
        rl::spaces declared = m_simulator.spaces();
        declared.validate();
        m_is_discrete = declared.is_discrete();
        if (m_is_discrete ? !discrete_environment<E> : !continuous_environment<E>)
            throw error(errc::bad_argument,
                        "an environment's step() must take an int for discrete actions, and a span for continuous ones");
        return declared;
    }
    void reset(std::uint64_t seed, std::span<float> observation) override { m_simulator.reset(seed, observation); }
    /// Must follow a call of `spaces`.
    step_result step(std::span<const float> action, std::span<float> observation) override {
        if constexpr (!continuous_environment<E>) {
            return m_simulator.step(static_cast<int>(action[0]), observation);
        } else if constexpr (!discrete_environment<E>) {
            return m_simulator.step(action, observation);
        } else {
            return m_is_discrete ? m_simulator.step(static_cast<int>(action[0]), observation) : m_simulator.step(action, observation);
        }
    }

private:
    E m_simulator;
    bool m_is_discrete = false;
};

template <class P>
class erased_policy final : public any_policy {
public:
    static std::unique_ptr<any_policy> make(const packed& value) { return std::make_unique<erased_policy>(value); }

    explicit erased_policy(const packed& value) : m_policy(value.unpack<P>()) {}
    void act(const action_batch& batch) override { m_policy.act(batch); }

private:
    P m_policy;
};

template <class E, class... Args>
environment_factory pack_environment(const Args&... args) {
    return {decltype(environment_factory::make)::of<&erased_environment<E, Args...>::make>(), packed::from(std::tuple<Args...>(args...))};
}

template <class P>
packed_policy pack_policy(const P& value) {
    return {decltype(packed_policy::make)::of<&erased_policy<P>::make>(), packed::from(value)};
}

}  // namespace covey::rl::detail

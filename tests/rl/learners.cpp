// The learners: their gradients against textbook losses, learning, saved state and supplied networks.
#include <covey/rl/detail/learner_state.hpp>
#include <covey/rl/libtorch/network.hpp>
#include <covey/rl_libtorch.hpp>

// libtorch and Catch2 both define CHECK.
#pragma push_macro("CHECK")
#include <ATen/CPUGeneratorImpl.h>
#include <torch/nn/modules/batchnorm.h>
#include <torch/nn/modules/linear.h>
#pragma pop_macro("CHECK")

#include <call/support.hpp>
#include <rl/support.hpp>

#include <numbers>

namespace covey_test_rl::learners {

using covey_test_call::group;

// [network]
struct shared_trunk : torch::nn::Module {
    shared_trunk(std::int64_t inputs, std::int64_t outputs)
        : hidden(register_module("hidden", torch::nn::Linear(inputs, 32))), last(register_module("last", torch::nn::Linear(32, outputs))) {}

    at::Tensor forward(const at::Tensor& observations) { return last(hidden(observations).tanh()); }

    torch::nn::Linear hidden;
    torch::nn::Linear last;
};

rl::learner make_learner() {
    return rl::ppo(slider::spaces(), {.discount = 0.5, .optimizer = {.learning_rate = 3e-3}}, rl::network_of<shared_trunk>());
}
// [/network]

struct too_wide : shared_trunk {
    too_wide(std::int64_t inputs, std::int64_t outputs) : shared_trunk(inputs, outputs + 1) {}
};

const rl::spaces& shapes_of(bool is_discrete) {
    static const rl::spaces discrete{.observation_size = 2, .discrete_actions = 3};
    static const rl::spaces continuous{.observation_size = 2, .action_low = {-1, -1}, .action_high = {1, 1}};
    return is_discrete ? discrete : continuous;
}

at::Tensor tensor_of(const std::vector<float>& values, std::size_t width = 1) {
    return torch::tensor(values).view({-1, static_cast<std::int64_t>(width)});
}

std::vector<float> vector_of(const at::Tensor& tensor) {
    const at::Tensor dense = tensor.detach().contiguous();
    return {dense.data_ptr<float>(), dense.data_ptr<float>() + dense.numel()};
}

/// Gives a learner with a linear model random parameters, and computes the same model with them.
class reference {
public:
    reference(rl::learner& learner, const rl::spaces& shapes, covey::random_source& random)
        : m_shapes(shapes), m_outputs(static_cast<std::int64_t>(shapes.output_size())), m_batch(random_rollout(shapes, 40, random)) {
        rl::detail::learner_state state = rl::detail::decode_state(learner.save());
        state.parameters = random_values(state.parameters.size(), random);
        state.target_parameters = random_values(state.target_parameters.size(), random);
        state.gradient_steps = 1;
        learner.restore(rl::detail::encode_state(state));
        m_parameters = torch::tensor(state.parameters).requires_grad_();
        m_target = torch::tensor(state.target_parameters);
    }

    const rl::rollout& batch() const { return m_batch; }
    at::Tensor head(const std::vector<float>& rows, bool of_target = false) const {
        return linear(of_target ? m_target : m_parameters, 0, m_outputs, rows);
    }
    at::Tensor values(const std::vector<float>& rows) const { return linear(m_parameters, 3 * m_outputs, 1, rows); }
    at::Tensor log_probabilities() const {
        const at::Tensor outputs = head(m_batch.observations);
        const at::Tensor actions = tensor_of(m_batch.actions, m_shapes.action_size());
        if (m_shapes.is_discrete()) return outputs.softmax(1).gather(1, actions.to(at::kLong)).log();
        return (-(actions - outputs).square() / (2 * variances()) - (2 * std::numbers::pi * variances()).log() / 2).sum(1, true);
    }
    at::Tensor entropy() const {
        if (!m_shapes.is_discrete()) return (2 * std::numbers::pi * std::numbers::e * variances()).log().sum() / 2;
        const at::Tensor probabilities = head(m_batch.observations).softmax(1);
        return -(probabilities * probabilities.log()).sum(1).mean();
    }

    /// Checks the second step of Adam, from moments of 0, with the gradient clipped to 0.25 and a rate of 0.01.
    void check_step(const at::Tensor& loss, const rl::learner& learner) const {
        loss.backward();
        const at::Tensor gradient = m_parameters.grad() * (0.25 / m_parameters.grad().norm()).clamp_max(1);
        const rl::detail::learner_state state = rl::detail::decode_state(learner.save());
        CHECK(torch::tensor(state.first_moments).allclose(0.1 * gradient, 1e-3, 1e-6));
        const at::Tensor step = (0.1 * gradient / (1 - 0.81)) / ((0.001 * gradient.square() / (1 - 0.998001)).sqrt() + 1e-5);
        CHECK(torch::tensor(state.parameters).allclose(m_parameters - 0.01 * step, 0, 1e-5));
    }

private:
    static at::Tensor linear(const at::Tensor& flat, std::int64_t offset, std::int64_t outputs, const std::vector<float>& rows) {
        return tensor_of(rows, 2).matmul(flat.narrow(0, offset, 2 * outputs).view({2, outputs})) +
               flat.narrow(0, offset + 2 * outputs, outputs);
    }
    at::Tensor variances() const { return (2 * m_parameters.narrow(0, -m_outputs, m_outputs)).exp(); }

    rl::spaces m_shapes;
    std::int64_t m_outputs;
    rl::rollout m_batch;
    at::Tensor m_parameters;
    at::Tensor m_target;
};

constexpr rl::optimizer_options one_step{.learning_rate = 0.01, .gradient_norm_max = 0.25};
constexpr rl::mlp_options linear_model{.hidden_layers = 0};

TEST_CASE("a step of PPO or IMPALA follows the textbook loss") {
    for (std::uint64_t seed = 0; seed < 12; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        const rl::spaces& shapes = shapes_of(seed % 2 == 0);
        const bool is_ppo = seed % 4 < 2;
        rl::learner learner = is_ppo ? rl::ppo(shapes, {.epochs = 1, .entropy_weight = 0.1, .optimizer = one_step, .mlp = linear_model})
                                     : rl::impala(shapes, {.entropy_weight = 0.1, .optimizer = one_step, .mlp = linear_model});
        const reference model(learner, shapes, random);
        const rl::rollout& batch = model.batch();
        const at::Tensor values = model.values(batch.observations);
        const std::vector<float> fixed = vector_of(values);
        const std::vector<float> next = rl::successors(batch.endings, fixed, vector_of(model.values(batch.final_observations)));
        const rl::trajectory path{batch.rewards, batch.endings, fixed, next};
        const at::Tensor ratios = (model.log_probabilities() - tensor_of(batch.log_probabilities)).exp();

        at::Tensor policy_loss;
        at::Tensor targets;
        at::Tensor excess = at::zeros({});
        if (is_ppo) {
            const at::Tensor raw = tensor_of(rl::generalized_advantages(path, 0.99, 0.95));
            const at::Tensor advantages = (raw - raw.mean()) / raw.std();
            policy_loss = -at::minimum(ratios * advantages, ratios.clamp(0.8, 1.2) * advantages).mean();
            targets = raw + values.detach();
        } else {
            const rl::vtrace_result corrected = rl::vtrace(path, vector_of(ratios));
            policy_loss = -(model.log_probabilities() * tensor_of(corrected.advantages)).mean();
            targets = tensor_of(corrected.targets);
            if (!shapes.is_discrete()) excess = (model.head(batch.observations).abs() - 1).relu();
        }
        const at::Tensor value_loss = (values - targets).square().mean();
        const rl::update_statistics statistics = learner.update(batch);
        CHECK(statistics.gradient_steps == 1);
        CHECK(statistics.policy_loss == Approx(policy_loss.item<double>()).margin(1e-4));
        CHECK(statistics.value_loss == Approx(value_loss.item<double>()).margin(1e-4));
        model.check_step(policy_loss + 0.5 * value_loss - 0.1 * model.entropy() + 0.1 * excess.square().mean(), learner);
    }
}

TEST_CASE("a step of DQN follows the textbook loss") {
    for (std::uint64_t seed = 0; seed < 12; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        // Only the last transition remains in the buffer.
        const rl::dqn_options options{.replay_capacity = 1,
                                      .warmup_steps = 0,
                                      .train_interval = 40,
                                      .huber_delta = 1,
                                      .is_double = seed % 2 == 0,
                                      .optimizer = one_step,
                                      .mlp = linear_model};
        rl::learner learner = rl::dqn(shapes_of(true), options);
        const reference model(learner, shapes_of(true), random);
        const rl::rollout& batch = model.batch();
        const at::Tensor best = model.head(batch.final_observations, !options.is_double)[-1].argmax();
        const double next =
            batch.endings.back() == rl::ending::terminated ? 0 : model.head(batch.final_observations, true)[-1][best].item<double>();
        const at::Tensor value = model.head(batch.observations)[-1][static_cast<std::int64_t>(batch.actions.back())];
        const at::Tensor difference = (value - batch.rewards.back() - 0.99 * next).abs();
        const at::Tensor loss = difference.item<double>() < 1 ? difference.square() / 2 : difference - 0.5;
        CHECK(learner.update(batch).value_loss == Approx(loss.item<double>()).margin(1e-4));
        model.check_step(loss, learner);
    }
}

TEST_CASE("a step of SAC follows the textbook losses") {
    const rl::spaces shapes{.observation_size = 2, .action_low = {-1, 0}, .action_high = {1, 4}};
    for (std::uint64_t seed = 0; seed < 8; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        // Only the last transition remains in the buffer.
        rl::learner learner =
            rl::sac(shapes, {.replay_capacity = 1, .batch_size = 1, .warmup_steps = 0, .train_interval = 9, .mlp = linear_model});
        rl::detail::learner_state state = rl::detail::decode_state(learner.save());
        state.parameters = random_values(12, random, 0.5);
        std::copy_n(random_values(20, random).begin(), 20, state.target_parameters.begin());
        state.target_parameters.at(40) = std::log(0.3F);
        learner.restore(rl::detail::encode_state(state));
        const rl::rollout batch = random_rollout(shapes, 9, random);
        const rl::update_statistics statistics = learner.update(batch);
        const rl::detail::learner_state after = rl::detail::decode_state(learner.save());
        const at::Tensor before = torch::tensor(state.target_parameters), stored = torch::tensor(after.target_parameters);

        const at::Tensor actor = torch::tensor(state.parameters).requires_grad_(),
                         critics = before.slice(0, 0, 10).clone().requires_grad_();
        const at::Generator noise = at::detail::createCPUGenerator(covey::random_source(covey::hash_combine(covey::mix64(0), 0)).next());
        const auto values = [](const at::Tensor& both, const at::Tensor& observation, const at::Tensor& action) {
            return both.view({2, 5}).mv(at::cat({observation, action, at::ones({1})}));
        };
        at::Tensor log_density;
        const auto soft_value = [&](const at::Tensor& both, const at::Tensor& observation) {
            const at::Tensor outputs = at::cat({observation, at::ones({1})}).matmul(actor.view({3, 4}));
            const at::Tensor normal = at::randn({2}, noise), deviation = outputs.slice(0, 2).exp();
            const at::Tensor action = (outputs.slice(0, 0, 2) + deviation * normal).to(at::kDouble).tanh();
            const at::Tensor density = (-normal.square() / 2).exp() / (deviation * std::sqrt(2 * std::numbers::pi)) / (1 - action.square());
            log_density = density.log().sum().to(at::kFloat);
            return values(both, observation, action.to(at::kFloat)).min() - 0.3 * log_density;
        };
        const at::Tensor observation = tensor_of(batch.observations, 2)[-1];
        const double next = soft_value(before.slice(0, 10, 20), tensor_of(batch.final_observations, 2)[-1]).item<double>();
        const double target = batch.rewards.back() + (batch.endings.back() == rl::ending::terminated ? 0 : 0.99 * next);
        const at::Tensor taken = torch::tensor({batch.actions[16], std::max(batch.actions[17], 0.0F) / 2 - 1});
        const at::Tensor value_loss = (values(critics, observation, taken) - target).square().mean();
        const at::Tensor policy_loss = -soft_value(stored.slice(0, 0, 10), observation);
        (value_loss + policy_loss).backward();

        CHECK(statistics.value_loss == Approx(value_loss.item<double>()).margin(1e-4));
        CHECK(statistics.policy_loss == Approx(policy_loss.item<double>()).margin(1e-4));
        CHECK(torch::tensor(after.first_moments).allclose(0.1 * actor.grad(), 1e-3, 1e-5));
        CHECK(stored.slice(0, 20, 30).allclose(0.1 * critics.grad(), 1e-3, 1e-5));
        CHECK(stored.slice(0, 10, 20).allclose(0.995 * before.slice(0, 10, 20) + 0.005 * stored.slice(0, 0, 10), 0, 1e-6));
        CHECK(after.target_parameters.at(41) == Approx(0.1 * (2 - log_density.item<double>())).margin(1e-4));
        CHECK((after.target_parameters[40] < state.target_parameters[40]) == (after.target_parameters[41] > 0));
    }
}

TEST_CASE("forbidden actions are not taken, and affect neither the ratios nor the targets of an update") {
    constexpr rl::input_options masked{.has_action_mask = true};
    const rl::spaces shapes{.observation_size = 2, .discrete_actions = 2};
    for (const float allowed : {0.0F, 1.0F}) {
        const std::vector<float> mask{1 - allowed, allowed};
        rl::rollout batch{0, 1, {0}, mask, {allowed}, {0}, {0}, {rl::ending::cut}, mask};
        CHECK(rl::impala(shapes, {.discount = 0, .inputs = masked}).update(batch).policy_loss == 0);  // the action was certain
        const rl::dqn_options options{.discount = 1, .warmup_steps = 0, .train_interval = 1, .is_double = allowed == 0, .inputs = masked};
        for (std::uint64_t seed = 0; seed < 8; ++seed) {
            rl::dqn_options seeded = options;
            seeded.seed = seed;
            CHECK(rl::dqn(shapes, seeded).update(batch).value_loss == Approx(0).margin(1e-9));  // the same action follows
        }
        CHECK(rl::ppo(shapes, {.inputs = masked}).policy().best_action(shapes, mask)[0] == allowed);
        batch.actions[0] = 1 - allowed;
        CHECK_THROWS_WITH(rl::ppo(shapes, {.inputs = masked}).update(batch), Contains("its mask forbids"));
    }
}

// [loop]
covey::task<double> train_slider(rl::learner& learner, std::uint32_t rollout_steps, std::uint64_t total_steps) {
    const int time_limit = 10;  // for the constructor of each slider
    const rl::runners runners = co_await rl::spawn_runners<slider>({.instances = 2, .environments = 8}, learner.policy(), time_limit);
    covey::stream<rl::rollout> experience = runners.sample({.steps = rollout_steps});
    while (learner.steps() < total_steps) {
        const std::optional<rl::rollout> batch = co_await experience.next();
        learner.update(*batch);
        runners.publish(learner.policy());
    }
    const rl::evaluation result = co_await runners.evaluate({.episodes = 100});
    co_return result.mean_return;
}
// [/loop]

// The return of a slider is about 5 without learning, and 10 at best.
TEST_CASE("PPO and IMPALA learn continuous actions", "[busy]") {
    group peers(2);
    // [learner]
    rl::learner ppo = rl::ppo(slider::spaces(), {.discount = 0.5, .epochs = 4, .optimizer = {.learning_rate = 3e-3}});
    // [/learner]
    CHECK(peers[0].run(train_slider(ppo, 32, 0)) < 6);
    CHECK(peers[0].run(train_slider(ppo, 32, 4000)) > 8);
    const rl::optimizer_options decaying{.learning_rate = 0.02, .decay_steps = 20'000};
    rl::learner impala =
        rl::impala(slider::spaces(), {.discount = 0.5, .optimizer = decaying, .mlp = {.hidden_layers = 1, .hidden_size = 16}});
    CHECK(peers[0].run(train_slider(impala, 8, 20'000)) > 8);
}

TEST_CASE("a supplied network learns, the same on one peer and on two", "[busy]") {
    group alone(1);
    group peers(2);
    rl::learner first = make_learner();
    rl::learner second = make_learner();
    CHECK(alone[0].run(train_slider(first, 32, 4000)) > 8);
    CHECK(peers[0].run(train_slider(second, 32, 4000)) > 8);
    CHECK((first.save() == second.save()));
    CHECK(first.policy().best_action(slider::spaces(), std::array{1.0F})[0] < 0);

    covey::random_source random(1);
    rl::learner wrong = rl::dqn(shapes_of(true), {.warmup_steps = 0}, rl::network_of<too_wide>());
    CHECK_THROWS_WITH(wrong.update(random_rollout(shapes_of(true), 8, random)), Contains("[rows, outputs]"));
}

rl::learner small_learner(int kind, const rl::network_factory& factory) {
    constexpr rl::optimizer_options decaying{.decay_steps = 500};
    if (kind == 0) return rl::ppo(shapes_of(true), {.epochs = 2, .batch_size = 16, .optimizer = decaying}, factory);
    if (kind == 1) return rl::impala(shapes_of(true), {.optimizer = decaying}, factory);
    return rl::dqn(shapes_of(true), {.replay_capacity = 50, .warmup_steps = 10, .target_interval = 5, .optimizer = decaying}, factory);
}

TEST_CASE("a restored learner continues exactly") {
    for (int variant = 0; variant < 6; ++variant) {
        CAPTURE(variant);
        const rl::network_factory factory = variant < 3 ? rl::network_factory() : rl::network_of<shared_trunk>();
        covey::random_source random(1);
        rl::learner original = small_learner(variant % 3, factory);
        for (int i = 0; i < 2; ++i) original.update(random_rollout(shapes_of(true), 33, random));
        const std::vector<std::byte> saved = original.save();
        rl::learner restored = small_learner(variant % 3, factory);
        restored.restore(saved);

        CHECK_THROWS_WITH(restored.restore(small_learner((variant + 1) % 3, factory).save()), Contains("another algorithm"));
        const rl::network_factory other = factory ? rl::network_factory() : rl::network_of<shared_trunk>();
        CHECK_THROWS_WITH(restored.restore(small_learner(variant % 3, other).save()), Contains("another network"));
        CHECK_THROWS_WITH(restored.update(random_rollout(slider::spaces(), 5, random)), Contains("does not fit"));

        const rl::rollout batch = random_rollout(shapes_of(true), 33, random);
        original.update(batch);
        restored.update(batch);
        CHECK(restored.steps() == 99);
        CHECK((restored.save() == original.save() && restored.save() != saved));
    }
}

/// Has random buffers of two types, and buffers that change in training.
struct stateful : shared_trunk {
    stateful(std::int64_t inputs, std::int64_t outputs)
        : shared_trunk(inputs, outputs),
          order(register_buffer("order", at::randperm(32))),
          keep(register_buffer("keep", at::rand({1, 32}) < 0.8)),
          norm(register_module("norm", torch::nn::BatchNorm1d(32))) {}

    at::Tensor forward(const at::Tensor& observations) { return last(norm(hidden(observations)).index_select(1, order) * keep); }

    at::Tensor order, keep;
    torch::nn::BatchNorm1d norm;
};

struct unregistered : shared_trunk {
    using shared_trunk::shared_trunk;
    at::Tensor forward(const at::Tensor& observations) { return shared_trunk::forward(observations + offset); }
    at::Tensor offset = at::randn({1});
};

TEST_CASE("the buffers of a network reach its policy and its saved state") {
    const auto make = [](bool is_dqn, std::uint64_t seed) {
        if (is_dqn) return rl::dqn(shapes_of(true), {.seed = seed, .warmup_steps = 0, .target_interval = 3}, rl::network_of<stateful>());
        return rl::impala(shapes_of(true), {.seed = seed}, rl::network_of<stateful>());
    };
    for (const bool is_dqn : {false, true}) {
        covey::random_source random(1);
        rl::learner original = make(is_dqn, 5), restored = make(is_dqn, 6);
        const auto before = rl::state_dict(original.policy());
        CHECK(!before.at("order").equal(rl::state_dict(restored.policy()).at("order")));
        original.update(random_rollout(shapes_of(true), 32, random));
        restored.restore(original.save());
        CHECK((restored.save() == original.save()));
        const auto after = rl::state_dict(restored.policy());
        CHECK((after.at("order").equal(before.at("order")) && after.at("keep").equal(before.at("keep"))));
        CHECK(after.at("norm.running_mean").any().item<bool>());
        CHECK(restored.policy().best_action(shapes_of(true), std::array{1.0F, 2.0F}).size() == 1);  // fails in training mode
    }
    CHECK_THROWS_WITH(rl::ppo(shapes_of(true), {.seed = 1}, rl::network_of<unregistered>()), Contains("register it"));
}

TEST_CASE("the exported weights of the default network compute its actions") {
    const rl::spaces& shapes = shapes_of(false);
    rl::network_policy policy = rl::ppo(shapes, {.mlp = {.hidden_layers = 1, .hidden_size = 5}}).policy();
    const auto weights = rl::state_dict(policy);
    const std::vector<float> observation{0.3F, -0.7F};
    const at::Tensor hidden = at::linear(tensor_of(observation, 2), weights.at("0.weight"), weights.at("0.bias")).tanh();
    const at::Tensor action = at::linear(hidden, weights.at("2.weight"), weights.at("2.bias"));
    CHECK(action.allclose(tensor_of(policy.best_action(shapes, observation), 2), 1e-3, 1e-7));
    CHECK((weights.size() == 5 && weights.at("log_std").numel() == 2));
    CHECK_THROWS_WITH(rl::state_dict({}), Contains("empty"));
}

TEST_CASE("a learner restores format 1") {
    rl::learner learner = rl::dqn(rl::cartpole::spaces(), {.mlp = linear_model});
    learner.restore(covey::as_bytes_view(sample_file("learner-1.bin")));
    CHECK(learner.steps() == 2);
    CHECK(learner.policy().best_action(rl::cartpole::spaces(), std::array{0.0F, 0.0F, 0.0F, 1.0F})[0] == 1);
    CHECK(learner.policy().best_action(rl::cartpole::spaces(), std::array{0.0F, 0.0F, 0.0F, -1.0F})[0] == 0);
}

TEST_CASE("a learner restores the frozen state of a network with buffers") {
    rl::learner learner = rl::impala(shapes_of(true), {}, rl::network_of<stateful>());
    learner.restore(covey::as_bytes_view(sample_file("learner-1-buffers.bin")));
    const auto weights = rl::state_dict(learner.policy());
    CHECK(learner.steps() == 32);
    CHECK(std::get<0>(weights.at("order").sort()).equal(at::arange(32)));
    CHECK((weights.at("norm.num_batches_tracked").item<int>() == 1 && weights.at("norm.running_mean").any().item<bool>()));
    const rl::detail::learner_state stored = rl::detail::decode_state(covey::as_bytes_view(sample_file("learner-1-buffers.bin")));
    CHECK((learner.save() == rl::detail::encode_state(stored)));
}

constexpr rl::input_options normalizing{.normalize_observations = true, .normalize_rewards = true};

rl::learner small_sac(const rl::network_factory& factory = {}, rl::input_options inputs = normalizing) {
    return rl::sac(shapes_of(false), {.batch_size = 4, .warmup_steps = 5, .mlp = {.hidden_layers = 1, .hidden_size = 3}, .inputs = inputs},
                   factory);
}

TEST_CASE("SAC and the statistics of normalization continue exactly, and reach the policy and its export") {
    for (const rl::network_factory& factory : {rl::network_factory(), rl::network_of<shared_trunk>()}) {
        covey::random_source random(1);
        rl::learner original = small_sac(factory), restored = small_sac(factory);
        const rl::rollout first = random_rollout(shapes_of(false), 12, random), second = random_rollout(shapes_of(false), 12, random);
        original.update(first);
        restored.restore(original.save());
        CHECK_THROWS_WITH(restored.restore(small_sac(factory, {}).save()), Contains("other `inputs`"));
        original.update(second);
        restored.update(second);
        CHECK((restored.save() == original.save()));

        covey::byte_buffer bytes;
        covey::wire::encode(bytes, restored.policy());
        auto policy = covey::wire::decode<rl::network_policy>(bytes.view());
        const auto weights = rl::state_dict(policy);
        const at::Tensor seen = at::cat({tensor_of(first.observations, 2), tensor_of(second.observations, 2)});
        CHECK(weights.at("observation_mean").allclose(seen.mean(0), 0, 1e-6));
        CHECK(weights.at("observation_scale").allclose(1 / seen.std(0, false), 1e-5));
        const std::vector<float> observation{0.3F, -70};
        const at::Tensor limit = weights.at("observation_limit");
        const at::Tensor input =
            ((tensor_of(observation, 2) - weights.at("observation_mean")) * weights.at("observation_scale")).clamp(-limit, limit);
        const auto layer = [&weights](const at::Tensor& in, const std::string& name) {
            return at::linear(in, weights.at(name + ".weight"), weights.at(name + ".bias"));
        };
        const at::Tensor outputs = factory ? layer(layer(input, "hidden").tanh(), "last") : layer(layer(input, "0").tanh(), "2");
        CHECK(outputs.slice(1, 0, 2).tanh().allclose(tensor_of(policy.best_action(shapes_of(false), observation), 2), 0, 1e-5));
    }
}

TEST_CASE("a learner restores format 2") {
    rl::learner learner = small_sac();
    learner.restore(covey::as_bytes_view(sample_file("learner-2.bin")));
    covey::random_source random(1);
    const at::Tensor seen = tensor_of(random_rollout(shapes_of(false), 12, random).observations, 2);
    CHECK(rl::state_dict(learner.policy()).at("observation_mean").allclose(seen.mean(0), 0, 1e-6));
    CHECK((covey::as_text(learner.save()) == sample_file("learner-2.bin")));
}

TEST_CASE("learners name invalid options, and apply no infinite gradient") {
    const rl::spaces& shapes = shapes_of(true);
    CHECK_THROWS_WITH(rl::ppo({}), Contains("observation_size"));
    CHECK_THROWS_WITH(rl::ppo(shapes, {.discount = 1.5}), Contains("discount"));
    CHECK_THROWS_WITH(rl::ppo(shapes, {.clip = NAN}), Contains("clip"));
    CHECK_THROWS_WITH(rl::ppo(shapes, {.batch_size = 0}), Contains("batch_size"));
    CHECK_THROWS_WITH(rl::ppo(shapes, {.mlp = {.hidden_size = 0}}), Contains("hidden_size"));
    CHECK_THROWS_WITH(rl::impala(shapes, {.optimizer = {.learning_rate = -1}}), Contains("learning_rate"));
    CHECK_THROWS_WITH(rl::impala(shapes, {.rho_max = 0}), Contains("rho_max"));
    CHECK_THROWS_WITH(rl::impala(shapes, {.bounds_weight = -1}), Contains("bounds_weight"));
    CHECK_THROWS_WITH(rl::dqn(shapes, {.train_interval = 0}), Contains("train_interval"));
    CHECK_THROWS_WITH(rl::dqn(shapes_of(false)), Contains("discrete"));
    CHECK_THROWS_WITH(rl::sac(shapes), Contains("continuous"));
    CHECK_THROWS_WITH(rl::sac({.observation_size = 1, .action_low = {0}, .action_high = {INFINITY}}), Contains("finite"));
    CHECK_THROWS_WITH(rl::sac(shapes_of(false), {.temperature = 0}), Contains("temperature"));
    CHECK_THROWS_WITH(rl::ppo(shapes, {.inputs = {.has_action_mask = true}}), Contains("has_action_mask"));
    CHECK_THROWS_WITH(rl::ppo(shapes, {.inputs = {.limit = NAN}}), Contains("inputs.limit"));

    covey::random_source random(1);
    rl::rollout batch = random_rollout(shapes, 8, random);
    batch.rewards.assign(8, 3e38F);
    rl::learner learner = rl::impala(shapes);
    const std::vector<std::byte> before = learner.save();
    CHECK_THROWS_WITH(learner.update(batch), Contains("gradient is not finite"));
    CHECK((learner.save() == before));
}

}  // namespace covey_test_rl::learners

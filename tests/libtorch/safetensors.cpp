// Reading and writing models: safetensors, TorchScript and state dictionaries.
#include <libtorch/support.hpp>

#include <covey/core/random.hpp>

#include <filesystem>

namespace covey_test_libtorch_safetensors {

using namespace covey_test_libtorch;
using Catch::Contains;

/// Returns a file with this header and these bytes of data.
std::string file_with(const std::string& header, std::string_view data = "abcd") {
    std::string start(8, '\0');
    start[0] = static_cast<char>(header.size() % 256);
    start[1] = static_cast<char>(header.size() / 256);
    return start.append(header).append(data);
}

libtorch::safetensors decoded(std::string_view file) { return libtorch::decode_safetensors(covey::as_bytes_view(file)); }

void check_equal(const libtorch::tensor_map& found, const libtorch::tensor_map& expected) {
    CHECK(found.size() == expected.size());
    for (const auto& each : expected) {
        CAPTURE(each.first);
        const at::Tensor& tensor = found.at(each.first);
        CHECK((tensor.scalar_type() == each.second.scalar_type() && tensor.to(at::kDouble).equal(each.second.to(at::kDouble))));
    }
}

/// What samples/python.safetensors holds. Python's safetensors package wrote it.
libtorch::safetensors sample_contents() {
    libtorch::safetensors contents{{}, {{"format", "pt"}, {"note", "\"caf\xc3\xa9\"\n\xf0\x9f\x99\x82\\"}}};
    const at::Tensor values = at::arange(6, at::kFloat).view({2, 3});
    for (const at::ScalarType type : {at::kDouble, at::kFloat, at::kHalf, at::kBFloat16, at::kFloat8_e4m3fn, at::kFloat8_e5m2, at::kLong,
                                      at::kInt, at::kShort, at::kChar, at::kByte, at::kBool})
        contents.tensors[c10::toString(type)] = values.to(type);
    contents.tensors["transposed"] = values.t();
    contents.tensors["scalar"] = values[1][2];
    contents.tensors["empty"] = values.narrow(0, 0, 0);
    return contents;
}

TEST_CASE("safetensors from Python are read, and ours hold the same", "[libtorch]") {
    const libtorch::safetensors expected = sample_contents();
    const temporary_directory folder;
    const std::string path = folder.write("model.safetensors", "an older file");
    libtorch::write_safetensors(path, expected);
    for (const libtorch::safetensors& found :
         {libtorch::read_safetensors(covey_test::program("../corpus/libtorch/python.safetensors")), libtorch::read_safetensors(path),
          libtorch::decode_safetensors(libtorch::encode_safetensors(expected))}) {
        check_equal(found.tensors, expected.tensors);
        CHECK(found.metadata == expected.metadata);
    }

    CHECK_THROWS_WITH(libtorch::write_safetensors(path, {{{"a", at::ones({2}).to_sparse()}}}), Contains("to_dense()"));
    CHECK_THROWS_WITH(libtorch::write_safetensors(path, {{{"\xff", at::ones({2})}}}), Contains("UTF-8"));
    CHECK_THROWS_WITH(libtorch::write_safetensors(path, {{{"__metadata__", at::ones({2})}}}), Contains("reserved"));
    check_equal(libtorch::read_safetensors(path).tensors, expected.tensors);
    CHECK(std::distance(std::filesystem::directory_iterator(folder.path()), {}) == 1);
    CHECK_THROWS_WITH(libtorch::read_safetensors(folder.file("absent")), Contains("No such file"));
    CHECK_THROWS_WITH(libtorch::read_safetensors(folder.path()), Contains("directory"));
}

TEST_CASE("a safetensors header may be spelled in any valid way", "[libtorch]") {
    const libtorch::safetensors found = decoded(file_with(
        "\t{\r\n \"\\u00e9\\ud83d\\ude42\\/\\u20ac\" : { \"data_offsets\" : [ 2 , 4 ], \"later\": [{\"x\": -1.5e3}, null], \"shape\": [2],"
        R"( "dtype": "BOOL"}, "__metadata__": null, "": {"dtype": "U8", "shape": [1, 2], "data_offsets": [0, 2]}}   )"));
    check_equal(found.tensors,
                {{"\xc3\xa9\xf0\x9f\x99\x82/\xe2\x82\xac", at::ones({2}, at::kBool)}, {"", at::arange(97, 99, at::kByte).view({1, 2})}});
    CHECK(decoded(file_with("{}", "")).tensors.empty());
}

TEST_CASE("invalid safetensors are refused with the cause", "[libtorch]") {
    const auto entry = [](const std::string& type, const std::string& shape, const std::string& offsets) {
        return R"({"dtype":")" + type + R"(","shape":[)" + shape + R"(],"data_offsets":[)" + offsets + "]}";
    };
    const auto with = [](const std::string& fields) { return file_with("{\"a\":" + fields + "}"); };
    const std::string good = entry("F32", "1", "0,4");
    const std::vector<std::pair<std::string, const char*>> files{{"", "empty"},
                                                                 {"version https://git-lfs.github.com/spec/v1\n", "Git LFS"},
                                                                 {"PK\3\4 and so on", "pickle or TorchScript"},
                                                                 {"{\n  \"metadata\": {}}", "index"},
                                                                 {"<!DOCTYPE html>", "web page"},
                                                                 {with(good).substr(0, 20), "truncated"},
                                                                 {with(good) + "\n", "5 bytes of data instead of 4"},
                                                                 {with(good + ",\"a\":" + good), "\"a\" twice"},
                                                                 {with(good + ",\"b\":" + good), "overlaps"},
                                                                 {with(entry("U8", "2", "2,4")), "gap"},
                                                                 {with(entry("F4", "8", "0,4")), "unsupported dtype F4"},
                                                                 {with(entry("F32", "2", "0,4")), "does not match"},
                                                                 {with(entry("F32", "4611686018427387905", "0,4")), "does not match"},
                                                                 {with(entry("F32", "-1,-1", "0,4")), "whole number"},
                                                                 {with(entry("F32", "1.0", "0,4")), "whole number"},
                                                                 {with(entry("F32", "[1]", "0,4")), "whole number"},
                                                                 {with("[]"), "named members"},
                                                                 {with(good + R"(,"__metadata__":{"b":1})"), "only strings"},
                                                                 {with(entry("F32", "1", "4,0")), "increasing"},
                                                                 {with(entry("\\ud800", "1", "0,4")), "surrogate"},
                                                                 {with(entry("\xc0\x80", "1", "0,4")), "UTF-8"},
                                                                 {with("{\"x\":" + std::string(10'000, '[')), "nesting"}};
    for (const auto& each : files) CHECK_THROWS_WITH(decoded(each.first), Contains(each.second));
}

TEST_CASE("damaged safetensors are refused, or decode within their size and encode again", "[libtorch]") {
    const std::string intact(covey::as_text(libtorch::encode_safetensors(sample_contents())));
    constexpr std::string_view syntax = "{}[]\",:\\u-0123456789 ";
    covey::random_source random(1);
    std::uint64_t accepted = 0;
    for (std::uint64_t i = 0; i < 100 * seed_count(); ++i) {
        std::string file = intact;
        for (std::uint64_t edits = 1 + random.below(3); edits > 0; --edits) {
            char& target = file[random.below(file.size())];
            target = random.chance(0.3) ? static_cast<char>(random.next()) : syntax[random.below(syntax.size())];
        }
        if (i % 8 == 0) file.erase(random.below(file.size()), random.below(40));
        libtorch::safetensors found;
        try {
            found = decoded(file);
        } catch (const covey::error& refusal) {
            REQUIRE(refusal.code() == covey::errc::bad_message);
            continue;
        }
        ++accepted;
        std::size_t bytes = 0;
        for (const auto& each : found.tensors) bytes += each.second.nbytes();
        REQUIRE(bytes < file.size());
        const std::vector<std::byte> again = libtorch::encode_safetensors(found);
        REQUIRE((libtorch::encode_safetensors(libtorch::decode_safetensors(again)) == again));
    }
    CHECK(accepted > 0);
}

TEST_CASE("a state dictionary is loaded completely or not at all", "[libtorch]") {
    const network source(2, at::kBFloat16);
    network model;
    model.register_parameter("alias", model.tied);
    const at::Tensor before = model.first.detach().clone();
    const auto load_with = [&](const std::string& name, const at::Tensor& value, libtorch::load_options options = {}) {
        libtorch::tensor_map all = libtorch::state_dict(source);
        all[name] = value;
        if (!value.defined()) all.erase(name);
        libtorch::load_state_dict(model, all, options);
    };
    CHECK_THROWS_WITH(load_with("seen", {}), Contains("no tensor for \"seen\""));
    CHECK_THROWS_WITH(load_with("extra", before), Contains("does not have \"extra\""));
    CHECK_THROWS_WITH(load_with("unused", at::ones({4})), Contains("has shape [4]"));
    CHECK_THROWS_WITH(load_with("unused", at::ones({2, 2}, at::kChar)), Contains("has the type Char"));
    CHECK_THROWS_WITH(load_with("alias", at::ones({8, 8})), Contains("tied in the model"));
    CHECK_THROWS_WITH(libtorch::load_state_dict(model, {{"module.first", before}}, {true, true}), Contains("no name matches"));
    CHECK(model.first.equal(before));
    load_with("first", {}, {.allow_missing = true});
    CHECK((model.first.equal(before) && model.tied.equal(source.tied.to(at::kFloat))));
    load_with("extra", before, {.allow_unused = true});
    CHECK((model.first.equal(source.first.to(at::kFloat)) && model.first.requires_grad()));
}

TEST_CASE("a model goes through a file with a new last layer", "[libtorch]") {
    const temporary_directory folder;
    const std::string input = folder.file("in"), output = folder.file("out");
    network model;
    libtorch::tensor_map expected = libtorch::state_dict(network(2));
    expected["head.weight"] = at::zeros({1000, 8});
    libtorch::write_safetensors(input, {expected});
    expected["head.weight"] =
        model.register_module("head", std::make_shared<torch::nn::Module>())->register_buffer("weight", pattern(3, 8, 1));
    // [convert]
    libtorch::tensor_map pretrained = libtorch::read_safetensors(input).tensors;
    pretrained.erase("head.weight");  // this model has other classes
    libtorch::load_state_dict(model, pretrained, {.allow_missing = true});
    libtorch::write_safetensors(output, {libtorch::state_dict(model)});
    // [/convert]
    check_equal(libtorch::read_safetensors(output).tensors, expected);
}

TEST_CASE("the weights of a TorchScript file are read by name", "[libtorch]") {
    // Python's torch.jit.save wrote the sample.
    check_equal(libtorch::read_torchscript(covey_test::program("../corpus/libtorch/python.torchscript")),
                {{"layer.weight", at::arange(6, at::kFloat).view({2, 3})}, {"count", at::arange(3)}});
    const temporary_directory folder;
    CHECK_THROWS_WITH(libtorch::read_torchscript(folder.write("text", "no model")), Contains("torch.jit.save"));
}

}  // namespace covey_test_libtorch_safetensors

// Servers that answer, but are unfit. `unfit.rs` prepares these steps.

/** @typedef {InstanceType<typeof import("./tab.js").Tab>} Tab */

/** @param {Tab} tab */
async function allFit(tab) {
  await tab.load(`${tab.facts.url}/ui`);
  await tab.sees("main", "Healthy", "Yes s1 s2 s3", "Whole 16,384");
  await tab.open("servers");
  await tab.has("tbody .badge.good", 3);
}

/** Every page that shows the server names its flaw.
 * @param {Tab} tab @param {string} server @param {string} flaw @param {string} finding @param {string} remedy */
async function isNamed(tab, server, flaw, finding, remedy) {
  await tab.open("overview");
  await tab.sees("Health", "Degraded", new RegExp(`${server} ?${finding}`), remedy);
  await tab.shoot(`${flaw} overview`);
  await tab.open("servers");
  await tab.sees("3 servers", new RegExp(`${server} ?: ${finding.toLowerCase()}`), new RegExp(`${server} \\S+ ${flaw}`));
  await tab.fits(`${flaw} servers`);
  await tab.open("ring");
  await tab.sees("Shares by server", `${server} ${flaw}`);
  await tab.has(`.ring .node[href$="${server}"] .mark`, 1);
  await tab.shoot(`${flaw} ring`);
}

/** @param {Tab} tab */
async function hungDisk(tab) {
  await isNamed(tab, "s2", "Hung disk", "This server has a hung disk", "a disk or a network needs a check");
  await tab.sees("Slots", "Short of a copy 16,384");
  await tab.open("namespaces");
  await tab.sees("Namespaces", "shop Degraded", "s2 has a hung disk");
  await tab.open("overview");
  await tab.sees('[aria-label="May I stop a server?"]', "No s1 s3", "s2 has a hung disk", "Yes s2");
}

/** @param {Tab} tab */
function twoHungDisks(tab) {
  return tab.sees("Health", "Unavailable", "16384 slots have too few owners that take writes, with hung disks at s1, s2");
}

/** @param {Tab} tab */
async function wrongClock(tab) {
  await isNamed(tab, "s3", "Wrong clock", "The clock of this server's machine is", "Set the clocks");
  await tab.open("servers");
  await tab.sees("3 servers", /(9|10) min ahead/);
}

/** @param {Tab} tab */
function packetLoss(tab) {
  return isNamed(tab, "s3", "Packet loss", "This server loses packets", "a disk or a network needs a check");
}

module.exports = { allFit, hungDisk, twoHungDisks, wrongClock, packetLoss };
